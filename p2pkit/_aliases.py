"""Old import paths, and the import hook that keeps them working.

An old path yields the same module object as the new one, so classes keep their
identity, and class paths in stored data still resolve. ``hatch_build.py`` turns these
tables into stub files for type checkers.

To move a module:

- Move the file and its tests, and use the new path in all code, pages and lectures.
- Add the old and the new path to ``MODULES``, and point older entries at the new path.
  An entry for a package covers all modules below it.
- If a name moves without its module, add it to ``NAMES``, and in the old module set
  ``__getattr__ = getattr_for(__name__)``.
- Run ``python -m tests.docs.surface``, which adds the paths that the pages now teach to
  the public names.
"""

import sys
from collections.abc import Callable, Iterable
from importlib import import_module
from importlib.machinery import ModuleSpec
from importlib.util import find_spec
from types import CodeType, ModuleType
from typing import Any


def _qualify_paths(table: dict[str, str]) -> dict[str, str]:
    return {f"p2pkit.{old}": new and f"p2pkit.{new}" for old, new in table.items()}


MODULES = _qualify_paths({
    "attacks.selfish": "systems.bitcoin.attacks",
    "attacks.swarm": "systems.bittorrent.attacks",
    "classroom.amplification": "classroom.experiments.amplification",
    "classroom.attack_experiments": "classroom.experiments.attack_experiments",
    "classroom.bencode_tokens": "classroom.lectures.bencode_tokens",
    "classroom.boinc": "systems.boinc.experiments",
    "classroom.broadcast_experiments": "classroom.experiments.broadcast_experiments",
    "classroom.chain": "systems.bitcoin.experiments",
    "classroom.chain.odds": "systems.bitcoin.experiments.probabilities",
    "classroom.chord_experiments": "classroom.experiments.chord_experiments",
    "classroom.class_statistics": "classroom.grading.class_statistics",
    "classroom.course": "classroom.lectures.course",
    "classroom.crawler": "classroom.experiments.crawler",
    "classroom.delivery": "",
    "classroom.delivery.crowd": "classroom.experiments.crowd",
    "classroom.delivery.live": "systems.streaming.experiments",
    "classroom.delivery.on_demand": "systems.bittorrent.on_demand",
    "classroom.delivery.patches": "systems.updates.experiments",
    "classroom.design_comparison": "classroom.experiments.design_comparison",
    "classroom.dht_comparison": "classroom.experiments.dht_comparison",
    "classroom.discovery": "classroom.experiments.discovery",
    "classroom.epidemics": "classroom.experiments.epidemics",
    "classroom.gossip_tables": "classroom.published.gossip",
    "classroom.grading.parity": "classroom.grading.kernel",
    "classroom.hashing_experiments": "classroom.experiments.hashing_experiments",
    "classroom.labs.lab7_sybil_eclipse.worlds":
        "classroom.labs.lab7_sybil_eclipse.scenarios",
    "classroom.labs.telling": "classroom.labs.check_report",
    "classroom.matrix.sharing": "systems.bittorrent.attack_matrix",
    "classroom.matrix.spying": "systems.privacy.attack_matrix",
    "classroom.matrix.work": "systems.bitcoin.attack_matrix",
    "classroom.model_check": "classroom.experiments.model_check",
    "classroom.packet_anatomy": "classroom.lectures.packet_anatomy",
    "classroom.privacy": "systems.privacy.experiments",
    "classroom.routers": "classroom.experiments.routers",
    "classroom.sample_captures": "classroom.lectures.sample_captures",
    "classroom.sandbox.walls": "classroom.sandbox.isolation",
    "classroom.search_designs": "classroom.experiments.search_designs",
    "classroom.search_experiments": "classroom.experiments.search_experiments",
    "classroom.search_overlay": "classroom.experiments.search_overlay",
    "classroom.search_tables": "classroom.published.search",
    "classroom.storage": "systems.storage.experiments",
    "classroom.swarm": "systems.bittorrent.experiments",
    "classroom.swim_experiments": "classroom.experiments.swim_experiments",
    "classroom.swim_trials": "classroom.experiments.swim_experiments",
    "classroom.tables": "",
    "classroom.tables.attacks": "classroom.published.attacks",
    "classroom.tables.broadcast": "classroom.published.broadcast",
    "classroom.tables.gossip": "classroom.published.gossip",
    "classroom.tables.privacy": "systems.privacy.published",
    "classroom.tables.search": "classroom.published.search",
    "classroom.tables.swim": "classroom.published.swim",
    "classroom.tables.vivaldi": "classroom.published.vivaldi",
    "classroom.testbed": "classroom.lectures.testbed",
    "classroom.torrent_client": "classroom.lectures.torrent_client",
    "classroom.wire_costs": "classroom.experiments.wire_costs",
    "classroom.wireshark_view": "classroom.lectures.wireshark_view",
    "cli.bench": "classroom.cli.bench",
    "cli.bitcoin": "systems.bitcoin.cli",
    "cli.boinc": "systems.boinc.cli",
    "cli.course": "classroom.cli.course",
    "cli.edonkey": "systems.edonkey.cli",
    "cli.grade": "classroom.cli.grade",
    "cli.ipfs": "systems.ipfs.cli",
    "cli.lab": "classroom.cli.lab",
    "cli.labs": "classroom.cli.labs",
    "cli.maelstrom": "harness.cli.maelstrom",
    "cli.storage": "systems.storage.cli",
    "cli.stream": "systems.streaming.cli",
    "cli.torrent": "systems.bittorrent.cli",
    "cli.trials": "harness.cli.trials",
    "cli.updates": "systems.updates.cli",
    "cluster.actions": "scenes.actions",
    "cluster.arguments": "cluster.backends.arguments",
    "cluster.calls": "cluster.control.calls",
    "cluster.carrier": "cluster.backends.carrier",
    "cluster.converged_start": "cluster.backends.converged_start",
    "cluster.director": "scenes.director",
    "cluster.examples": "scenes.examples",
    "cluster.external": "cluster.backends.external",
    "cluster.fault_kinds": "cluster.injection.kinds",
    "cluster.hosts": "cluster.control.hosts",
    "cluster.installed_rules": "cluster.injection.installed_rules",
    "cluster.joining": "cluster.control.joining",
    "cluster.live": "",
    "cluster.live.as_python": "scenes.as_python",
    "cluster.live.attributes": "cluster.telemetry.default_drawing",
    "cluster.live.causes": "cluster.telemetry.causes",
    "cluster.live.flying": "cluster.control.in_flight",
    "cluster.live.following": "scenes.following",
    "cluster.live.frames": "cluster.telemetry.frames",
    "cluster.live.in_flight": "cluster.control.in_flight",
    "cluster.live.journal": "cluster.control.journal",
    "cluster.live.looks": "cluster.telemetry.looks",
    "cluster.live.narration": "scenes.narration",
    "cluster.live.overlay": "cluster.telemetry.overlay",
    "cluster.live.packets": "scenes.packets",
    "cluster.live.slides": "scenes.slides",
    "cluster.live.steps": "scenes.steps",
    "cluster.live.telemetry": "cluster.telemetry.reporter",
    "cluster.live.watching": "cluster.control.watching",
    "cluster.members": "cluster.control.members",
    "cluster.nemesis": "cluster.injection.schedule",
    "cluster.packets.holding": "cluster.packets.suspension",
    "cluster.population": "cluster.backends.population",
    "cluster.processes.controller": "cluster.backends.controller",
    "cluster.processes.host": "cluster.backends.host",
    "cluster.processes.supervisor": "cluster.backends.supervisor",
    "cluster.real": "cluster.backends.real",
    "cluster.routers.namespaces": "cluster.processes.namespaces",
    "cluster.run": "cluster.control.run",
    "cluster.scenes": "scenes.start",
    "cluster.scripts": "scenes.scripts",
    "cluster.servers": "",
    "cluster.servers.interface": "harness.servers.interface",
    "cluster.servers.machine": "harness.servers.machine",
    "cluster.servers.population": "harness.servers.population",
    "cluster.servers.server": "harness.servers.server",
    "cluster.tables": "cluster.telemetry.tables",
    "cluster.virtual": "cluster.backends.virtual",
    "core.content": "sim.content",
    "core.edge_json": "observe.inputs.edge_json",
    "core.edge_tables": "observe.inputs.edge_tables",
    "core.tables": "observe.inputs.tables",
    "faults.traces": "observe.inputs.churn_traces",
    "harness.aiming": "harness.faults.aims",
    "harness.arguments": "harness.trials.arguments",
    "harness.asserts": "harness.checkers.failed_assertions",
    "harness.chaos": "harness.faults.chaos",
    "harness.clients": "harness.trials.clients",
    "harness.contract_cell": "harness.contract.claims",
    "harness.coverage": "harness.checkers.coverage",
    "harness.disk": "harness.faults.disk",
    "harness.disturbances": "harness.contract.disturbances",
    "harness.edonkey": "systems.edonkey.trial",
    "harness.evidence": "harness.reports.evidence",
    "harness.execution": "harness.trials.single_run",
    "harness.fates": "harness.faults.message_delays",
    "harness.folder_disk": "harness.faults.asyncio_disk",
    "harness.judging": "harness.checkers.judging",
    "harness.mock": "harness.scenarios.mock_neighbors",
    "harness.overview": "harness.reports.timeline_diagram",
    "harness.page": "harness.reports.html_page",
    "harness.parallel": "harness.support.worker_processes",
    "harness.playback": "harness.scenarios.playback",
    "harness.privacy": "systems.privacy.trial",
    "harness.probes": "harness.trials.recovery_probes",
    "harness.pytest_report": "harness.reports.pytest_report",
    "harness.record": "harness.trials.run_record",
    "harness.recording": "harness.trials.state_changes",
    "harness.recovery": "harness.trials.recovery",
    "harness.results": "harness.trials.results",
    "harness.run": "harness.scenarios.runner",
    "harness.run_checks": "harness.trials.run_checks",
    "harness.safeguards": "harness.trials.seeded_bugs",
    "harness.scenario": "harness.scenarios.scenario",
    "harness.search": "harness.faults.nemesis",
    "harness.seed_checks": "harness.trials.seed_checks",
    "harness.shrinking": "harness.trials.shrinking",
    "harness.signals": "harness.faults.triggers",
    "harness.states": "harness.support.node_state",
    "harness.stores": "systems.storage.trial",
    "harness.subject": "harness.scenarios.student_code",
    "harness.survey": "harness.trials.calibration",
    "harness.timeline": "harness.reports.timeline",
    "harness.trial": "harness.trials.trial",
    "harness.unmodified": "harness.support.asyncio_programs",
    "harness.unsound": "harness.checkers.false_passes",
    "harness.verdict": "harness.scenarios.findings",
    "harness.watchdog": "harness.support.watchdog",
    "observe.capture.stretches": "observe.capture.byte_slices",
    "observe.capture.tapped": "observe.capture.tap_merge",
    "observe.capture.wires.bitcoin": "systems.bitcoin.wire",
    "observe.capture.wires.bittorrent": "systems.bittorrent.wire",
    "observe.capture.wires.boinc": "systems.boinc.wire",
    "observe.capture.wires.edonkey": "systems.edonkey.wire",
    "observe.capture.wires.libp2p": "systems.ipfs.wire",
    "observe.eventual": "harness.checkers.eventual",
    "observe.fragments": "systems.storage.fragments",
    "observe.history": "harness.checkers.history",
    "observe.kept": "observe.run_folder",
    "observe.linearize": "harness.checkers.linearize",
    "observe.logs": "harness.checkers.logs",
    "observe.models": "harness.checkers.models",
    "observe.transactions": "harness.checkers.transactions",
    "protocols.bitcoin": "systems.bitcoin.protocol",
    "protocols.bitcoin.handover": "systems.bitcoin.protocol.delivery",
    "protocols.bittorrent": "systems.bittorrent.protocol",
    "protocols.bittorrent.getting": "systems.bittorrent.protocol.download",
    "protocols.bittorrent.giving": "systems.bittorrent.protocol.upload",
    "protocols.boinc": "systems.boinc.protocol",
    "protocols.chord.reunion": "protocols.chord.merging",
    "protocols.crdt": "systems.storage.crdt",
    "protocols.crdt.sync": "protocols.anti_entropy.sync",
    "protocols.dynamo": "systems.storage.dynamo",
    "protocols.edonkey": "systems.edonkey.protocol",
    "protocols.gnutella.dynamic_guide": "protocols.gnutella.dynamic_query",
    "protocols.gnutella.upkeep": "protocols.gnutella.maintenance",
    "protocols.hyparview.healing": "protocols.hyparview.repair",
    "protocols.ipfs": "systems.ipfs.protocol",
    "protocols.kademlia.restraint": "protocols.kademlia.amplification",
    "protocols.kademlia.upkeep": "protocols.kademlia.maintenance",
    "protocols.libp2p": "systems.ipfs.protocol.libp2p",
    "protocols.privacy": "systems.privacy.protocol",
    "protocols.rumor.news": "protocols.rumor.messages",
    "protocols.storage": "systems.storage.protocol",
    "protocols.streaming": "systems.streaming.protocol",
    "protocols.swim.beliefs": "protocols.swim.updates",
    "protocols.swim.healing": "protocols.swim.sync",
    "protocols.swim.own": "protocols.swim.refutation",
    "protocols.updates": "systems.updates.protocol",
    "services": "",
    "services.backup": "cluster.backup",
    "services.boinc": "systems.boinc.service",
    "services.edonkey": "systems.edonkey.service",
    "services.ipfs": "systems.ipfs.service",
    "services.ipfs_gateway": "systems.ipfs.gateway",
    "services.stream": "systems.streaming.service",
    "services.torrents": "systems.bittorrent.service.torrents",
    "services.trackers": "systems.bittorrent.service.trackers",
    "services.updates": "systems.updates.service",
    "services.video": "systems.bittorrent.service.video",
    "services.web": "systems.web",
    "services.web_client": "systems.bittorrent.service.web_client",
    "services.web_seeds": "systems.bittorrent.service.web_seeds",
    "systems.storage.crdt.sync": "protocols.anti_entropy.sync",
    "view._comms": "view.frontends.comms",
    "view.autosave": "view.frontends.autosave",
    "view.byte_map": "classroom.pictures.byte_map",
    "view.charts": "view.render.charts",
    "view.commands": "view.sessions.commands",
    "view.controller": "view.sessions.controller",
    "view.decorations": "view.render.decorations",
    "view.desk": "view.sessions.controller",
    "view.diagrams": "classroom.pictures.diagrams",
    "view.forces": "view.model.forces",
    "view.frame_store": "view.sessions.frame_store",
    "view.guide_packets": "view.sessions.guide_packets",
    "view.guides": "view.sessions.guides",
    "view.keepsake": "view.frontends.autosave",
    "view.lamport": "view.render.lamport",
    "view.layout": "view.model.layout",
    "view.messages": "view.sessions.messages",
    "view.nat_matrix": "classroom.pictures.nat_matrix",
    "view.page": "view.frontends.server",
    "view.panels": "view.sessions.panels",
    "view.picture": "view.model.picture",
    "view.recording": "view.sessions.recording",
    "view.reel": "view.sessions.frame_store",
    "view.ring_figures": "classroom.pictures.ring_figures",
    "view.session": "view.sessions.session",
    "view.shapes": "view.render.shapes",
    "view.stills": "view.render.stills",
    "view.svg": "view.render.svg",
    "view.systems": "",
    "view.systems.boinc": "systems.boinc.pictures",
    "view.systems.chain": "systems.bitcoin.pictures",
    "view.systems.delivery": "systems.streaming.pictures",
    "view.systems.ipfs": "systems.ipfs.pictures",
    "view.systems.routers": "classroom.pictures.nat_matrix",
    "view.systems.storage": "systems.storage.pictures",
    "view.widget": "view.frontends.widget",
    "view.workers": "view.sessions.workers",
    "volunteers": "systems.boinc.volunteers",
})  # fmt: skip
"""The new path of each moved module or package; empty if its contents were split up."""

NAMES = _qualify_paths({
    "attacks.FalseSeeder": "systems.bittorrent.attacks",
    "attacks.Polluter": "systems.bittorrent.attacks",
    "attacks.RequestFlooder": "systems.bittorrent.attacks",
    "attacks.StreamPolluter": "systems.streaming.attacks",
    "attacks.relaying.PollutingRelay": "systems.streaming.attacks",
    "attacks.relaying.StreamPolluter": "systems.streaming.attacks",
    "classroom.delivery.Rollout": "systems.updates.experiments",
    "classroom.delivery.Show": "systems.streaming.experiments",
    "classroom.delivery.near_bound": "systems.streaming.experiments",
    "classroom.delivery.piece_times": "systems.bittorrent.on_demand",
    "classroom.delivery.rate_bound": "systems.streaming.experiments",
    "classroom.delivery.rollback": "systems.updates.experiments",
    "classroom.delivery.rollout": "systems.updates.experiments",
    "classroom.delivery.show": "systems.streaming.experiments",
    "cluster.Server": "harness",
    "cluster.injection.schedule.Chaos": "harness.faults.chaos",
    "core.events.Operation": "core.operations",
    "core.events.Recent": "core.recent",
    "core.events.Trace": "core.trace",
    "core.events.message_id": "core.delivery",
    "core.events.require_payload": "core.delivery",
    "core.topologies.read_links": "observe.inputs",
    "faults.churn.read_trace": "observe.inputs",
    "harness.scenarios.findings.Rate": "harness.support.statistics",
    "harness.scenarios.findings.fewest": "harness.support.statistics",
    "harness.scenarios.findings.mean_interval": "harness.support.statistics",
    "harness.scenarios.findings.needed_of": "harness.support.statistics",
    "harness.scenarios.findings.try_often": "harness.support.statistics",
    "harness.scenarios.findings.wilson": "harness.support.statistics",
    "harness.scenarios.runner.Entry": "harness.scenarios.message_journal",
    "harness.scenarios.runner.Journal": "harness.scenarios.message_journal",
    "harness.scenarios.runner.shown": "harness.scenarios.message_journal",
    "harness.scenarios.student_code.Endless": "harness.scenarios.student_calls",
    "harness.scenarios.student_code.Examined": "harness.scenarios.student_protocol",
    "harness.scenarios.student_code.ExaminedContext":
        "harness.scenarios.student_protocol",
    "harness.scenarios.student_code.NeverEnds": "harness.scenarios.student_errors",
    "harness.scenarios.student_code.NotWritten": "harness.scenarios.student_errors",
    "harness.scenarios.student_code.StudentError": "harness.scenarios.student_errors",
    "harness.scenarios.student_code.Turns": "harness.scenarios.student_calls",
    "harness.scenarios.student_code.address_of": "harness.scenarios.student_protocol",
    "harness.scenarios.student_code.cut": "harness.scenarios.student_errors",
    "harness.scenarios.student_code.examined": "harness.scenarios.student_protocol",
    "harness.scenarios.student_code.homes": "harness.scenarios.closed_modules",
    "harness.scenarios.student_code.is_within": "harness.scenarios.closed_modules",
    "harness.scenarios.student_code.named": "harness.scenarios.student_errors",
    "harness.scenarios.student_code.own_lines": "harness.scenarios.student_errors",
    "harness.scenarios.student_code.plain": "harness.scenarios.plain_values",
    "harness.scenarios.student_code.student_error": "harness.scenarios.student_calls",
    "harness.scenarios.student_code.watched": "harness.scenarios.student_calls",
    "harness.scenarios.student_code.with_face": "harness.scenarios.student_protocol",
    "harness.zoo.Sharer": "systems.bittorrent.trial",
    "protocols.Diffusion": "systems.privacy.protocol",
    "systems.streaming.pictures.patched": "systems.updates.pictures",
    "view.figures.buckets": "classroom.pictures.lecture_figures",
    "view.figures.curve": "classroom.pictures.lecture_figures",
    "view.figures.pieces": "systems.bittorrent.pictures",
    "view.figures.timeline": "classroom.pictures.lecture_figures",
    "view.live.CellOutput": "view.frontends.live_view",
    "view.live.has_display": "view.frontends.detection",
    "view.live.has_front_end": "view.frontends.detection",
    "view.live.open_browser": "view.frontends.detection",
})  # fmt: skip
"""The module that now defines each name that moved without its module."""


def resolve(path: str) -> str:
    """Return the current path of a module, given its current or an old one.

    Examples
    --------
    >>> resolve("p2pkit.protocols.dynamo.quorum"), resolve("p2pkit.core")
    ('p2pkit.systems.storage.dynamo.quorum', 'p2pkit.core')
    """
    prefix = path
    while prefix and not MODULES.get(prefix):
        prefix = prefix.rpartition(".")[0]
    return MODULES[prefix] + path[len(prefix) :] if prefix else path


def with_moved_modules(packages: Iterable[str]) -> tuple[str, ...]:
    """Return `packages`, and the current path of every module that was below them."""
    packages = tuple(packages)
    prefixes = tuple(f"{package}." for package in packages)
    moved = [new for old, new in MODULES.items() if new and old.startswith(prefixes)]
    return tuple(dict.fromkeys([*packages, *map(resolve, packages), *moved]))


def getattr_for(
    module: str,
    current: Callable[[str], Any] | None = None,
    exports: Iterable[str] = (),
    submodules: Iterable[str] = (),
) -> Callable[[str], Any]:
    """Return a module's ``__getattr__``, which finds what has moved out of it.

    `current` is the ``__getattr__`` for all other names, such as lazy imports.
    `exports` stands in for ``__all__``, to which ``import *`` adds the moved names, and
    `submodules`, the moved modules that ``__all__`` used to list.
    """

    def find(name: str) -> Any:
        path = f"{module}.{name}"
        try:
            if path in NAMES:
                return getattr(import_module(NAMES[path]), name)
            if path in MODULES:
                return import_module(path)
        except ModuleNotFoundError as error:
            if not (error.name or "").startswith("p2pkit."):
                raise
            reason = f"{path} needs {error.name}, which was removed from this p2pkit"
            raise AttributeError(reason) from error
        if name == "__all__" and (exports or current is None):
            own = exports or (x for x in vars(sys.modules[module]) if x[0] != "_")
            moved = [*moved_names(module), *submodules]
            return [*own, *(x for x in moved if hasattr(sys.modules[module], x))]
        if current is not None:
            return current(name)
        reason = f"module {module!r} has no attribute {name!r}"
        raise AttributeError(reason)

    return find


class AliasFinder:
    """Finds and loads old paths; it must come first on `sys.meta_path`.

    Otherwise Python would load a second copy of each module in a moved package.
    """

    def find_spec(self, name: str, *_: object) -> ModuleSpec | None:
        """Return the spec of an old import path; None if it is not old, or removed."""
        if not name.startswith("p2pkit."):
            return None
        if MODULES.get(name) == "":
            return ModuleSpec(name, self, is_package=True)  # type: ignore[arg-type]
        if (new := resolve(name)) == name or (new_spec := find_spec(new)) is None:
            return None
        spec = ModuleSpec(name, self, origin=new_spec.origin)  # type: ignore[arg-type]
        spec.submodule_search_locations = new_spec.submodule_search_locations
        return spec

    def create_module(self, spec: ModuleSpec) -> None:
        """Let Python create the placeholder that `exec_module` replaces."""

    def exec_module(self, module: ModuleType) -> None:
        """Replace the placeholder in `sys.modules` with the moved module."""
        old = module.__name__
        if MODULES.get(old) == "":
            vars(module)["__getattr__"] = getattr_for(old)
            return
        moved = sys.modules[old] = import_module(resolve(old))
        # Importing a submodule binds it in its package, which would hide a function
        # of the same name. Python skips that step for a module that it already has.
        for name in vars(moved):
            if child := sys.modules.get(f"{moved.__name__}.{name}"):
                sys.modules.setdefault(f"{old}.{name}", child)

    def get_code(self, name: str) -> CodeType:
        """Return the code of a moved module, for ``python -m OLD.PATH``."""
        spec: Any = find_spec(resolve(name))
        code: CodeType = spec.loader.get_code(spec.name)
        return code


def moved_names(module: str) -> list[str]:
    """Return the names that have moved out of a module."""
    pairs = (path.rpartition(".") for path in NAMES)
    return [name for home, _, name in pairs if home == module]
