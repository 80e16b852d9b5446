#!/bin/sh
# Install etcd and kube-apiserver in .tools/kubernetes, unless both are on PATH.
set -eu
prefix="$(cd "$(dirname "$0")/.." && pwd)/.tools/kubernetes"
PATH="$prefix/bin:$PATH"
command -v etcd >/dev/null && command -v kube-apiserver >/dev/null && exit 0
for installer in micromamba mamba conda; do
    if command -v "$installer" >/dev/null; then
        exec "$installer" create --quiet --yes --prefix "$prefix" --override-channels -c conda-forge \
            'etcd=3.*' 'kubernetes-server=1.34.*'
    fi
done
echo "etcd and kube-apiserver were not found. Put them on PATH, or install micromamba or conda and try again." >&2
exit 1
