#!/bin/sh
# Install geckodriver in .tools/geckodriver, unless it is on PATH. Debian does not package it.
set -eu
prefix="$(cd "$(dirname "$0")/.." && pwd)/.tools/geckodriver"
[ -x "$prefix/bin/geckodriver" ] && exit 0
command -v geckodriver >/dev/null && exit 0
for installer in micromamba mamba conda; do
    if command -v "$installer" >/dev/null; then
        exec "$installer" create --quiet --yes --prefix "$prefix" --override-channels -c conda-forge geckodriver
    fi
done
echo "geckodriver was not found. Put it on PATH, or install micromamba or conda and try again." >&2
exit 1
