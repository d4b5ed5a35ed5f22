"""`p2pkit call turn discover` reports no NAT where there is none."""

import json

import pytest


@pytest.mark.slow
def test_nat_discovery_reports_a_client_on_all_interfaces_as_public(start_node, p2pkit):
    server = start_node(protocol="turn").listen
    everywhere = ("--listen", "0.0.0.0:0", "--allow-outside")

    done = p2pkit("call", "turn", "discover", server, *everywhere, timeout_s=50)

    assert json.loads(done.stdout)["kind"] == "public", done.stderr
