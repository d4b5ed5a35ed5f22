"""Options and help of the built-in commands. Each imports its module when it runs."""

from pathlib import Path
from typing import Annotated, Any, get_args

from typer import Argument, Context, Option

from p2pkit.addons import NODE_OPTIONS
from p2pkit.cli.guard import fail, guarded, loaded
from p2pkit.cli.links import handlers
from p2pkit.cli.options import (
    ADDRESS,
    Bootstrap,
    OutsideFlag,
    ProtocolName,
    option,
    parsed_with,
)

Settings = Annotated[
    list[str] | None, option("NAME=VALUE", "A protocol setting; repeatable.", "--set")
]
Processes = Annotated[int, Option(min=1, max=64, help="Number of host processes.")]
Seed = Annotated[int, Option(help="The random seed.")]
BucketSize = Annotated[int | None, Option("--k", min=1, help="Short for --set k=K.")]
Ports = Annotated[
    list[int] | None,
    Option(
        min=1, max=65_535, help="Capture this port of a running program; repeatable."
    ),
]
Out = Annotated[Path | None, option("FILE", "Output file. Default: PROTOCOL.pcapng.")]


@parsed_with(allow_interspersed_args=False)
@guarded
def rack(
    program: Annotated[
        list[str], Argument(help="The command to run, such as: python mine.py")
    ],
    machines: Annotated[
        int, Option(min=1, max=32, help="Number of namespaces, each with a worker.")
    ] = 4,
) -> None:
    """Run a program with Dask workers in network namespaces.

    DaskLauncher() finds the workers. Requires Linux, but not root.
    """
    from p2pkit.cluster.machines.rack import exec_in_rack

    exec_in_rack(machines, program)


@guarded
def demo(
    protocol: ProtocolName = "kademlia",
    nodes: Annotated[
        int | None,
        Option(
            min=1,
            max=2000,
            help="Number of nodes. Default: set by the protocol's scene.",
        ),
    ] = None,
    processes: Processes = 2,
    seed: Seed = 7,
    seconds: Annotated[
        float | None,
        Option(min=0, help="Stop after this many seconds. Default: at Ctrl-C."),
    ] = None,
    browser: Annotated[
        bool, Option("--browser/--no-browser", help="Open the live view in a browser.")
    ] = True,
    virtual: Annotated[
        bool, Option("--virtual", help="Use virtual time, which can be rewound.")
    ] = False,
    guided: Annotated[
        bool, Option("--guided", help="Explain one small run, a sentence per click.")
    ] = False,
) -> None:
    """Watch a protocol at work in the browser.

    With --guided, in virtual time: kademlia, chord, rumor, flooding, random-walk,
    packet, eclipse or reflection.

    The scene "eclipse" lets you attack a Kademlia network and switch its defenses.

    With --seconds, the last line is JSON: the operations that completed and failed,
    and the nodes that crashed.
    """
    from p2pkit.cli.demo import run_demo

    run_demo(
        protocol,
        nodes,
        processes,
        seed,
        seconds,
        browser=browser,
        virtual=virtual,
        guided=guided,
    )


@guarded
def node(
    protocol: ProtocolName,
    listen: Annotated[str, option(ADDRESS, "Address to listen on.")],
    bootstrap: Bootstrap = None,
    node_id: Annotated[
        str | None, option("HEX", "Node id. Default: random.", "--id")
    ] = None,
    k: BucketSize = None,
    settings: Settings = None,
    seed: Annotated[
        int | None, Option(help="The random seed. Default: random.")
    ] = None,
    share: Annotated[
        list[Path] | None, option("PATH", "The file or folder to share.")
    ] = None,
    http: Annotated[
        str | None,
        option(ADDRESS, "Address to serve HTTP on, for a player, pip or apt."),
    ] = None,
    state: Annotated[
        Path | None, option("FOLDER", "Folder for the state that survives a restart.")
    ] = None,
    allow_outside: OutsideFlag = False,
    **registered: Any,
) -> None:
    """Run one node in the foreground; print events as JSON.

    The first line is "ready", once the node listens. Stop it with SIGINT or SIGTERM.
    """
    from p2pkit.cli.node import NodePlan, run_node

    plan = NodePlan.of(protocol, listen, bootstrap, settings, k, allow_outside)
    for name, declared in loaded(NODE_OPTIONS).items():
        if ADDRESS in (
            getattr(annotation, "metavar", "") for annotation in get_args(declared)
        ):
            typed = registered[name]
            is_list = isinstance(typed, list | tuple)
            parse = plan.address
            registered[name] = [*map(parse, typed)] if is_list else parse(typed)
    options = {"share": share, "http": plan.address(http), "state": state}
    run_node(plan, node_id, seed, **options, **registered)


@guarded
def get(
    what: Annotated[str, Argument(help="The link, or the file that holds it.")],
    into: Annotated[Path, option("FOLDER", "Destination folder.")],
    peer: Annotated[
        list[str] | None,
        option(
            "ADDRESS",
            "A peer to download from, as HOST:PORT or a multiaddress; repeatable.",
        ),
    ] = None,
    bootstrap: Annotated[
        list[str] | None,
        option(
            ADDRESS,
            "A DHT node or eDonkey server to find peers through.",
            "--bootstrap",
            "-b",
        ),
    ] = None,
    allow_outside: OutsideFlag = False,
) -> None:
    """Download files by a link, such as a magnet link or CID.

    Existing data is verified and kept, so the same command resumes a download.
    """
    handler = next(
        (candidate for candidate in handlers() if candidate.accepts(what)), None
    )
    if handler is None:
        kinds = "; ".join(candidate.kinds for candidate in handlers())
        remedy = f"give {kinds}" if kinds else "install one, such as BitTorrent"
        fail(f"no add-on downloads {what!r}: {remedy}")
    from p2pkit.protocols.registry import load

    download = load(handler.download, f"the downloader of {handler.kinds}")
    download(what, into, peer or (), bootstrap or (), outside=allow_outside)


@parsed_with(ignore_unknown_options=True)
@guarded
def call(
    protocol: ProtocolName,
    verb: Annotated[
        str, Argument(help="The method to call, such as put, get or lookup.")
    ],
    args: Annotated[
        list[str] | None,
        Argument(help="Its arguments: keys in hex; bytes as text or hex:..."),
    ] = None,
    bootstrap: Bootstrap = None,
    listen: Annotated[
        str | None, option(ADDRESS, "Address to listen on. Default: any free port.")
    ] = None,
    timeout: Annotated[float, Option(help="Timeout in seconds.")] = 30,
    stay: Annotated[
        float,
        Option(
            min=0,
            help="Seconds to stay after the call, so that its messages can spread.",
        ),
    ] = 0,
    k: BucketSize = None,
    settings: Settings = None,
    allow_outside: OutsideFlag = False,
) -> None:
    """Join an overlay, call a method, and print its result."""
    from p2pkit.cli.node import NodePlan, run_call

    plan = NodePlan.of(protocol, listen, bootstrap, settings, k, allow_outside)
    run_call(plan, verb, args or [], timeout, stay_s=stay)


@parsed_with(ignore_unknown_options=True)
@guarded
def capture(
    context: Context,
    protocol: Annotated[
        str | None, Argument(help="A protocol such as kademlia, or FILE.py:Class.")
    ] = None,
    verb: Annotated[
        str | None, Argument(help="A method to call on one node, such as put.")
    ] = None,
    args: Annotated[
        list[str] | None, Argument(help="Its arguments, as for p2pkit call.")
    ] = None,
    port: Ports = None,
    out: Out = None,
    seconds: Annotated[
        float | None,
        Option(
            min=0,
            help="Stop after this many seconds. Default: after the call, or at Ctrl-C.",
        ),
    ] = None,
    nodes: Annotated[int, Option(min=2, max=2000, help="Number of nodes.")] = 16,
    processes: Processes = 2,
    network: Annotated[
        str, Option(help="host, or private: a network namespace that needs no root.")
    ] = "host",
    source: Annotated[
        str, Option(help="Capture method: auto, ring, dumpcap or tap.")
    ] = "auto",
    seed: Seed = 7,
    strict: Annotated[
        bool, Option("--strict", help="Fail if the capture missed packets.")
    ] = False,
    overwrite: Annotated[
        bool, Option("--overwrite", help="Replace an existing output file.")
    ] = False,
) -> None:
    """Capture packets of a new cluster or a running program.

    Writes pcapng. Prints the capture method, how many packets the kernel saw and
    dropped, and how many the nodes sent and received.
    """
    from p2pkit.cli.capture import capture_cluster, capture_running

    if (protocol is None) == (not port):
        fail(
            "name a protocol, such as p2pkit capture kademlia, or the ports of what "
            "runs already, such as p2pkit capture --port 6881"
        )
    # These apply only to a new cluster, not to running programs.
    options: dict[str, Any] = {"nodes": nodes, "processes": processes}
    options |= {"network": network, "seed": seed, "strict": strict}
    sources = {option: context.get_parameter_source(option) for option in options}
    flags = [
        f"--{name}"
        for name, origin in sources.items()
        if origin and origin.name == "COMMANDLINE"
    ]
    if protocol is not None:
        options |= {"source": source, "overwrite": overwrite}
        capture_cluster(protocol, verb, args or (), seconds, out, **options)
    elif flags:
        fail(
            "--port captures what runs already, and no cluster: leave out "
            f"{' and '.join(flags)}, or name a protocol"
        )
    else:
        capture_running(port or (), source, seconds, out, overwrite=overwrite)


@guarded
def doctor(
    as_json: Annotated[bool, Option("--json", help="Print one line of JSON.")] = False,
) -> None:
    """Check which features work, and how to enable the rest."""
    from p2pkit.cli.doctor import run_doctor

    run_doctor(as_json=as_json)
