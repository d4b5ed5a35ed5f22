"""Backups and reports of a DHT keep the ids that they were made with."""

from html import escape

import msgspec
import pytest

from p2pkit import Cluster
from p2pkit.core import LabError
from p2pkit.harness.cli.trials import replay_report, run_trials
from p2pkit.harness.reports import evidence, replay
from p2pkit.textbook.chord import Chord, hash_of

TRIAL = """
from p2pkit import textbook
from p2pkit.harness import Trial

class Slots(textbook.Chord):
    def slots_to(self, slot):
        return (slot - (self.ctx.me.id >> 154)) % 64 {bug}

def distances_fit(cluster):
    return all(call.result < 64 for call in cluster.history)

calls = dict(slots_to=lambda rng: rng.randrange(64))
trial = Trial(Slots, calls, [distances_fit], nodes=2, {options})
"""
CASE_OF_0_4 = "(1, 2, [(1.094419, 'call', (1, 'slots_to', 54))], 0, 0.006, {odd})"
UNSENT = ((("127.1.0.1", 6881), ("127.1.1.1", 6881), 999, (), False),)


def write_trial(folder, bug="or 64", options=""):
    file = folder / "ring.py"
    file.write_text(TRIAL.format(bug=bug, options=options))
    return file


@pytest.mark.parametrize("odd", [(), UNSENT])
def test_a_report_of_0_4_fails_until_its_bug_is_fixed(tmp_path, capsys, odd):
    page = tmp_path / "page.html"
    page.write_text(evidence.BEGIN + escape(CASE_OF_0_4.format(odd=odd)) + evidence.END)

    with pytest.raises(SystemExit):
        replay_report(write_trial(tmp_path), None, page)
    assert "NO: distances fit" in capsys.readouterr().out

    replay_report(write_trial(tmp_path, bug=""), None, page)
    assert ("did not follow" in capsys.readouterr().out) == bool(odd)


@pytest.mark.slow
def test_a_report_is_replayed_on_its_addresses(tmp_path, capsys, monkeypatch):
    monkeypatch.chdir(tmp_path)
    page = tmp_path / "ring-trial.html"
    with pytest.raises(SystemExit):
        run_trials(write_trial(tmp_path, options="port=9000"), 30, None, stops=True)

    with pytest.raises(SystemExit):
        replay_report(write_trial(tmp_path), None, page)
    assert "NO: distances fit" in capsys.readouterr().out

    with pytest.raises(SystemExit):
        replay_report(write_trial(tmp_path, "", "addresses='shared'"), None, page)
    assert "did not follow the report" in capsys.readouterr().out

    text = page.read_text("utf-8")
    page.write_text(text.replace(replay.BEGIN, replay.BEGIN + "x"), "utf-8")
    with pytest.raises(LabError, match="is damaged"):
        replay_report(write_trial(tmp_path), None, page)


class Durable(Chord):
    def save(self):
        return msgspec.msgpack.encode(list(self.values.values()))

    def restore(self, saved):
        self.values = {hash_of(value): value for value in msgspec.msgpack.decode(saved)}


def ring(nodes=16, **options):
    return Cluster(Durable, nodes, carrier="virtual", seed=7, **options)


@pytest.mark.slow
def test_a_restored_ring_has_the_saved_ids_or_says_so(tmp_path, caplog):
    values = [b"%d" % number for number in range(10)]
    with ring(port=6881) as saved:
        keys = [saved.wait_ready()[1].put(value) for value in values]
        ids = [node.id for node in saved]
        saved.backup(tmp_path)

    with ring() as restored:
        restored.restore(tmp_path)
        assert [node.id for node in restored.wait_ready()] == ids
        assert [restored[2].get(key) for key in keys] == values
    assert not caplog.text
    for options in {"port": 7000}, {"addresses": "shared"}:
        caplog.clear()
        with ring(17, **options) as elsewhere:
            elsewhere.restore(tmp_path)
        assert "has another id" in caplog.text


@pytest.mark.parametrize("addresses", ["own", "shared"])
def test_a_partial_backup_gives_all_nodes_their_ids(tmp_path, caplog, addresses):
    values = [b"%d" % number for number in range(10)]
    with Cluster(Durable, 12, carrier="virtual", seed=0, addresses=addresses) as saved:
        keys = [saved.wait_ready()[1].put(value) for value in values]
        ids = [node.id for node in saved]
        saved.backup(tmp_path, nodes=range(2, 12))

    with ring(12, addresses=addresses) as restored:
        restored.kill(0)
        restored.restore(tmp_path)

        assert [node.id for node in restored.wait_ready()] == ids
        assert len(restored.snapshot().alive) == 11
        assert [restored[1].get(key) for key in keys] == values
    assert not caplog.text
