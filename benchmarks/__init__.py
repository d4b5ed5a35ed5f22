"""The benchmarks; run one with ``python -m benchmarks.<name>``.

Each prints one JSON line per measurement on standard output. A line with the key
``figure`` has a ``target``, the value ``reached``, and whether that is ``ok``. A
benchmark that misses targets lists them last, and exits with status 1. Only ``release``
judges speed. In the others, wrong results, counts, memory and growth can fail.
"""
