"""File transfer: task descriptions, downloads of inputs, and uploads of outputs.

What it shows: no volunteer may fill the project's disk. A task comes with a certificate
for one file of a bounded size. Transfers in both directions are resumable.
Source: BOINC's scheduler reply and its file upload protocol.
Read next: ``signing.py``.
"""

from hmac import compare_digest

from p2pkit.core import brief
from p2pkit.protocols.http import Response, read_range
from p2pkit.systems.boinc.protocol.accounts import token
from p2pkit.systems.boinc.protocol.config import BoincConfig
from p2pkit.systems.boinc.protocol.database import Batch, Database, Task
from p2pkit.systems.boinc.protocol.wire import Refusal, checksum, element, number, text

VERSION = 100
"""The version number of every program; each batch is a separate application."""

BOUNDS = {"rsc_fpops_bound": 1e19, "rsc_memory_bound": 1e8, "rsc_disk_bound": 1e8}
"""Limits at which a client aborts a task; generous, as the estimate may be wrong."""

# Status codes of a rejected upload: transient and permanent.
TRANSIENT_ERROR = 1
PERMANENT_ERROR = -1

TRANSIENT_REASONS = "upload out of order", "upload damaged"


class Files:
    """The file server for batch programs, work unit inputs and task outputs."""

    def __init__(self, db: Database, config: BoincConfig, secret: bytes) -> None:
        self.db = db
        self.config = config
        self.secret = secret

    def describe_program(self, batch: Batch, url: str, platform: str) -> str:
        signed = element("executable"), element("file_signature", batch.signature)
        main = element("file_ref", element("main_program"), file_name=batch.name)
        return "".join(
            [
                element("app", name=batch.name, user_friendly_name=batch.name),
                _file_info(url, batch.name, batch.program, *signed),
                element(
                    "app_version",
                    main,
                    app_name=batch.name,
                    version_num=VERSION,
                    platform=platform,
                ),
            ]
        )

    def describe_task(self, task: Task, url: str, platform: str, due_s: float) -> str:
        unit = self.db.units[task.unit]
        return "".join(
            [
                _file_info(url, unit.name, unit.input),
                element(
                    "workunit",
                    _file_ref(unit.name, "in"),
                    name=unit.name,
                    app_name=unit.batch,
                    rsc_fpops_est=self.config.gflop * 1e9,
                    **BOUNDS,
                ),
                element(
                    "file_info",
                    element("xml_signature", self._certificate(task) + "\n"),
                    name=task.name,
                    upload_url=f"{url}upload",
                    max_nbytes=self.config.max_output_bytes,
                ),
                element(
                    "result",
                    _file_ref(task.name, "out"),
                    element("report_immediately"),
                    name=task.name,
                    wu_name=unit.name,
                    report_deadline=round(due_s),
                    platform=platform,
                    version_num=VERSION,
                ),
            ]
        )

    def download(self, name: str, wanted: str) -> Response:
        """Serve a program or an input; never an output, which a cheater could copy."""
        if name in self.db.batches:
            data = self.db.batches[name].program
        elif name in self.db.units:
            data = self.db.units[name].input
        else:
            return Response(404, b"This project has no such file.\n")
        if not wanted:
            return Response(200, data)
        if (span := read_range(wanted, len(data))) is None:
            return Response(416, b"", (("Content-Range", f"bytes */{len(data)}"),))
        byte_range = f"bytes {span[0]}-{span[1] - 1}/{len(data)}"
        return Response(206, data[span[0] : span[1]], (("Content-Range", byte_range),))

    def upload(self, body: bytes) -> str:
        """Store all or part of an output, or report how much has been received."""
        head, _, data = body.partition(b"<data>\n")
        xml = head.decode(errors="replace")
        if asked := text(xml, "get_file_size"):
            size = len(self.db.tasks[asked].output) if asked in self.db.tasks else 0
            return element("data_server_reply", status=0, file_size=size)
        name = text(xml, "name")
        shown = text(xml, "xml_signature").encode()
        task = self.db.tasks.get(name)
        if task is None or not compare_digest(shown, self._certificate(task).encode()):
            why = f"the upload of {brief(name)} lacks the certificate of such a task"
            raise Refusal("upload without a valid certificate", why)
        size = int(number(xml, "nbytes"))
        offset = int(number(xml, "offset"))
        limit = min(size, self.config.max_output_bytes)
        if (length := max(size, offset + len(data))) > limit:
            why = f"the output of {name} has {length} bytes, and may have {limit}"
            raise Refusal("upload too large", why)
        if not task.is_uploaded and task.ended_s is None:  # a vote is never changed
            self._append(task, offset, data, size, text(xml, "md5_cksum"))
        return element("data_server_reply", status=0)

    def _append(
        self, task: Task, offset: int, data: bytes, size: int, md5: str
    ) -> None:
        if not 0 <= offset <= len(task.output):
            why = f"{task.name} goes on at byte {len(task.output)}, not at {offset}"
            raise Refusal("upload out of order", why)
        task.output = task.output[:offset] + data
        self.db.put(self.db.units[task.unit])
        if len(task.output) == size and md5 not in ("", checksum(task.output)):
            task.output = b""
            why = f"the output of {task.name} does not match its MD5: send it again"
            raise Refusal("upload damaged", why)
        task.is_uploaded = len(task.output) == size

    def _certificate(self, task: Task) -> str:
        return token(self.secret, "upload", task.name)


def upload_error(refusal: Refusal) -> str:
    status = TRANSIENT_ERROR if refusal.reason in TRANSIENT_REASONS else PERMANENT_ERROR
    return element("data_server_reply", status=status, message=refusal.why)


def _file_info(url: str, name: str, data: bytes, *more: str) -> str:
    return element(
        "file_info",
        *more,
        name=name,
        url=f"{url}download/{name}",
        md5_cksum=checksum(data),
        nbytes=len(data),
    )


def _file_ref(name: str, to: str) -> str:
    """Return a file reference with ``copy_file``, so no BOINC library is needed."""
    return element("file_ref", element("copy_file"), file_name=name, open_name=to)
