"""The packets of a guide's messages, as ``static/modules/packet.js`` draws them."""

from collections import Counter
from typing import Any

from p2pkit.calls.packets import Carried
from p2pkit.cluster.control.run import ClusterRun
from p2pkit.core.guide import Opened, Sent
from p2pkit.observe.capture.encapsulation import PAYLOAD
from p2pkit.view.sessions.panels import packet_content

VALUE = "value"
REST = f"{PAYLOAD} without the value"


def sent_content(run: ClusterRun, sent: Sent) -> dict[str, Any]:
    """Return the fields, bytes and packet of a message."""
    ends = sent.claimed or sent.source, sent.target
    is_stream = "TCP" in sent.layers
    return packet_content(run, Carried(*ends, sent.data, len(sent.data), is_stream))


def opened_message(run: ClusterRun, opened: Opened) -> dict[str, Any]:
    """Return the `content` and the `options` of the bar under a slide."""
    if len(opened.sent) == 1:
        content = _with_value(sent_content(run, opened.sent[0]), opened)
    else:
        content = _summed(opened)
    marked = [f"{opened.layer}.{name}" for name in opened.marked]
    options = {"listed": [opened.layer], "marked": marked, "hidden": opened.hidden}
    return {"content": content, "options": options}


def _with_value(content: dict[str, Any], opened: Opened) -> dict[str, Any]:
    """List the wanted value as a field, in place of the field that contains it."""
    offset = opened.sent[0].data.rfind(opened.value)
    if not opened.value or offset < 0:
        return content
    spans = content.get("spans", {})
    around = [
        name for name, (first, size) in spans.items() if first <= offset < first + size
    ]
    fields = [field for field in content["fields"] if field[0] not in around]
    fields.append((VALUE, repr(opened.value)[1:]))
    return content | {
        "fields": fields,
        "spans": spans | {VALUE: (offset, len(opened.value))},
    }


def _summed(opened: Opened) -> dict[str, Any]:
    layers = Counter[str]()
    for message in opened.sent:
        layers.update(message.layers)
    payload_bytes = layers.pop(PAYLOAD, 0)
    if opened.value:
        layers[REST] = payload_bytes - len(opened.value)
        layers[VALUE] = len(opened.value)
    else:
        layers[PAYLOAD] = payload_bytes
    packet = {"packets": len(opened.sent), "layers": list(layers.items())}
    return {"size_bytes": payload_bytes, "packet": packet}
