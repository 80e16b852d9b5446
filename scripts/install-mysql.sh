#!/bin/sh
# Install MySQL 8 in .tools/mysql, unless it is on PATH. Debian packages only MariaDB, which Airflow does not support.
set -eu
prefix="$(cd "$(dirname "$0")/.." && pwd)/.tools/mysql"
[ -x "$prefix/bin/mysqld" ] && exit 0
mysqld --version 2>/dev/null | grep -q 'Ver 8\.' && exit 0
for installer in micromamba mamba conda; do
    if command -v "$installer" >/dev/null; then
        exec "$installer" create --quiet --yes --prefix "$prefix" --override-channels -c conda-forge 'mysql-server=8.*'
    fi
done
echo "MySQL 8 was not found. Put mysqld on PATH, or install micromamba or conda and try again." >&2
exit 1
