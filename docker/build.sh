#!/usr/bin/env bash
# Builds the image. Usage: [BASE=image] [TAG=name] docker/build.sh
# If the default base cannot be pulled, one is made with debootstrap, with conda-forge's
# Python. The packages are then downloaded outside the build, with this machine's
# pip configuration.
set -euo pipefail
cd "$(dirname "$0")/.."

tag=${TAG:-p2pkit}
base=${BASE:-$(sed -n 's/^ARG BASE=//p' docker/Dockerfile)}
local_python=3.15 # Debian's own is too old
local_base=p2pkit-base:trixie-python$local_python
commit=$(python3 -c 'import runpy; print(runpy.run_path("p2pkit/runtime/origin.py")["commit"]())' ||
    true)
build=(docker build -f docker/Dockerfile --build-arg COMMIT="$commit" -t "$tag")

fail() { echo "cannot build the image: $*" >&2; exit 1; }
have() { docker image inspect "$1" &>/dev/null; }

docker info &>/dev/null || fail "no Docker engine answers; start Docker and run this again"
if [[ $base != "$local_base" ]]; then
    if have "$base" || docker pull -q "$base"; then
        exec "${build[@]}" --build-arg BASE="$base" .
    fi
    [[ -z ${BASE:-} ]] || fail "BASE=$BASE is neither here nor can it be pulled"
    echo "$base cannot be pulled; using the local base $local_base." >&2
fi

scratch=$(mktemp -d)
trap 'rm -rf --one-file-system "$scratch" docker/wheelhouse/*.whl' EXIT
if ! have "$local_base"; then
    [[ $EUID -eq 0 ]] || fail "making a local base needs root; use sudo, or set BASE"
    command -v micromamba >/dev/null ||
        fail "making a local base needs micromamba; install it, or set BASE"
    if ! command -v debootstrap >/dev/null; then
        apt-get update -qq && apt-get install -qq -y debootstrap ||
            fail "making a local base needs debootstrap; install it, or set BASE"
    fi
    debootstrap --variant=minbase trixie "$scratch/debian" \
        >"$scratch/log" || fail "debootstrap failed: $(tail -n 3 "$scratch/log")"
    micromamba create -qy -p "$scratch/debian/usr/local/python" --always-copy \
        --relocate-prefix /usr/local/python -c conda-forge "python=$local_python"
    ln -s ../python/bin/python3 "$scratch/debian/usr/local/bin/python3"
    rm -rf "$scratch"/debian/var/{cache/apt/archives/*.deb,lib/apt/lists/*}
    tar -C "$scratch/debian" -c . |
        docker import -c 'ENV PATH=/usr/local/bin:/usr/sbin:/usr/bin' - "$local_base"
fi
python3 -m pip download -q --only-binary=:all: --python-version "$local_python" \
    -c constraints.txt -d docker/wheelhouse '.[student,dask]' hatchling
"${build[@]}" --network host --force-rm \
    --build-arg BASE="$local_base" --build-arg PIP_NO_INDEX=1 .
