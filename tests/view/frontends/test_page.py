"""The live view's HTTP server: authentication, request validation and shutdown."""

import http.client
import json
import threading
import time
from urllib.parse import urlsplit

import psutil
import pytest

from p2pkit import Cluster, watch
from p2pkit.core import TransportError
from p2pkit.protocols import Kademlia
from p2pkit.view.frontends.server import MAX_MESSAGE_BYTES, MAX_QUEUED_MESSAGES, Tab


@pytest.fixture(scope="module")
def cluster():
    with Cluster(Kademlia, nodes=4, carrier="virtual", seed=7) as cluster:
        yield cluster.wait_ready()


@pytest.fixture
def view(cluster):
    with watch(cluster, where="browser", show=False) as view:
        yield view


def http_request(view, method, path, body=None, **headers):
    port = urlsplit(view.url).port
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=5)
    try:
        connection.request(method, path, body, headers)
        answer = connection.getresponse()
        head = dict(answer.getheaders())
        is_stream = "event-stream" in head.get("content-type", "")
        text = answer.readline() if is_stream else answer.read()
        return answer.status, head, text.decode()
    finally:
        connection.close()


def query(view):
    return urlsplit(view.url).query


def test_page_and_events_are_served_with_a_valid_token(view):
    status, headers, text = http_request(view, "GET", f"/?{query(view)}")
    assert (status, text[:15]) == (200, "<!doctype html>")
    assert headers["cache-control"] == "no-store"

    status, _, line = http_request(view, "GET", f"/events?{query(view)}")
    hello = json.loads(line.removeprefix("data: "))
    assert (status, hello["type"]) == (200, "hello")
    assert len(hello["model"]["nodes"]) == len(hello["places"]) == 4


@pytest.mark.parametrize("route", ["GET /", "GET /events", "POST /say"])
def test_missing_or_wrong_token_returns_403(view, route):
    method, path = route.split()
    body = "{}" * (method == "POST")

    for token in ("", "?token=", "?token=guess", "?token=%C3%BC"):
        status, _, text = http_request(view, method, path + token, body)
        assert status == 403, token
        assert "n00" not in text


@pytest.mark.parametrize("route", ["GET /", "GET /events", "POST /say"])
def test_other_origins_and_hosts_are_refused(view, route):
    method, path = route.split()
    path, port = f"{path}?{query(view)}", urlsplit(view.url).port

    assert http_request(view, method, path, Origin="http://evil.example")[0] == 403
    assert http_request(view, method, path, Origin="null")[0] == 403
    assert http_request(view, method, path, Host=f"evil.example:{port}")[0] == 403
    assert (
        http_request(view, method, path, "{}", Origin=f"http://127.0.0.1:{port}")[0]
        < 300
    )


@pytest.mark.parametrize("host", ["localhost:9", "127.0.0.1", "[::1]:8889"])
def test_forwarded_page_accepts_every_loopback_host_name(view, host):
    path = f"/say?{query(view)}"

    assert http_request(view, "GET", f"/?{query(view)}", Host=host)[0] == 200
    assert (
        http_request(view, "POST", path, "{}", Host=host, Origin=f"http://{host}")[0]
        < 300
    )
    assert (
        http_request(view, "POST", path, "{}", Host=host, Origin="http://[::1]:9")[0]
        == 403
    )


def test_non_loopback_host_gets_port_forwarding_instructions(view):
    status, _, text = http_request(view, "GET", f"/?{query(view)}", Host="hub.example")

    assert (status, f"ssh -L {urlsplit(view.url).port}:" in text) == (403, True)


def test_invalid_body_returns_400(view):
    path = f"/say?{query(view)}"

    for body in ("", "[]", "{", "\x00", "x" * (MAX_MESSAGE_BYTES + 1)):
        assert http_request(view, "POST", path, body)[0] == 400
    assert http_request(view, "PUT", path)[0] == 405


def test_content_security_policy_blocks_third_party_scripts(view):
    page = http_request(view, "GET", f"/?{query(view)}")[2]
    again = http_request(view, "GET", f"/?{query(view)}")[2]

    def nonce(text):
        return text.partition("script-src 'nonce-")[2].partition("'")[0]

    assert "default-src 'none'" in page
    assert len(nonce(page)) > 20
    assert nonce(page) != nonce(again)
    assert page.count("</script>") == 2


def test_two_pages_have_two_tokens(view, cluster):
    with watch(cluster, where="browser", show=False) as other:
        assert query(other) != query(view)
        assert len(query(view)) >= 32


def test_port_in_use_raises_and_leaks_no_thread(view, cluster):
    before = threading.active_count()

    with pytest.raises(TransportError, match="pass port=0"):
        watch(cluster, where="browser", port=urlsplit(view.url).port)

    assert threading.active_count() == before


def test_closing_leaves_no_thread_and_no_socket(cluster):
    before = threading.active_count()

    with watch(cluster, where="browser", show=False) as view:
        assert threading.active_count() > before

    assert threading.active_count() == before
    with pytest.raises(ConnectionRefusedError):
        http_request(view, "GET", "/")


def test_watch_prints_the_url_in_a_script(cluster, capsys):
    with watch(cluster) as view:
        assert view.url in capsys.readouterr().out


class ClosedLoop:
    def is_closed(self):
        return True


def test_slow_tab_has_a_bounded_queue_and_is_marked_behind():
    tab = Tab(ClosedLoop())

    for number in range(10 * MAX_QUEUED_MESSAGES):
        tab.send(str(number))

    assert tab.is_behind
    assert len(tab._waiting) <= MAX_QUEUED_MESSAGES


def test_a_page_on_jupyterhub_says_how_to_reach_it(cluster, monkeypatch, caplog):
    monkeypatch.setenv("JUPYTERHUB_SERVICE_PREFIX", "/user/ada/")

    with watch(cluster, where="browser", show=False) as view:
        assert f"ssh -L {urlsplit(view.url).port}:" in caplog.text


def is_listening(port):
    """Ask the system, since a connection would race with the server's shutdown."""
    return any(
        connection.laddr.port == port and connection.status == psutil.CONN_LISTEN
        for connection in psutil.Process().net_connections("tcp4")
    )


def test_a_dropped_view_serves_until_its_cluster_closes():
    with Cluster(Kademlia, 4, carrier="virtual", seed=7) as cluster:
        port = urlsplit(watch(cluster, where="browser", show=False).url).port
        assert is_listening(port)

    deadline_s = time.monotonic() + 30
    while is_listening(port):
        assert time.monotonic() < deadline_s
