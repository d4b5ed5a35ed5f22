#!/usr/bin/env bash
# Builds the image. Usage: [BASE=image] [TAG=name] docker/build.sh
# If the default base cannot be pulled, one is made with debootstrap, with Debian's
# Python 3.13. The packages are then downloaded outside the build, with this machine's
# pip configuration.
set -euo pipefail
cd "$(dirname "$0")/.."

tag=${TAG:-p2pkit}
base=${BASE:-$(sed -n 's/^ARG BASE=//p' docker/Dockerfile)}
local_base=p2pkit-base:trixie
commit=$(python3 -c 'import runpy; print(runpy.run_path("p2pkit/_origin.py")["commit"]())' ||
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
    if ! command -v debootstrap >/dev/null; then
        apt-get update -qq && apt-get install -qq -y debootstrap ||
            fail "making a local base needs debootstrap; install it, or set BASE"
    fi
    debootstrap --variant=minbase --include=python3-venv trixie "$scratch/debian" \
        >"$scratch/log" || fail "debootstrap failed: $(tail -n 3 "$scratch/log")"
    rm -rf "$scratch"/debian/var/{cache/apt/archives/*.deb,lib/apt/lists/*}
    tar -C "$scratch/debian" -c . |
        docker import -c 'ENV PATH=/usr/local/bin:/usr/sbin:/usr/bin' - "$local_base"
fi
python3 -m pip download -q --only-binary=:all: --python-version 3.13 \
    -c constraints.txt -d docker/wheelhouse '.[student,dask]' hatchling libtorrent
"${build[@]}" --network host --force-rm \
    --build-arg BASE="$local_base" --build-arg PIP_NO_INDEX=1 .
