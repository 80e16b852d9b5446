#!/bin/sh
# Install the Debian packages that CI needs, or with --full those of `make test-full`.
set -u

have() { command -v "$1" >/dev/null 2>&1; }

wanted=""
[ -n "$(ls -d /usr/lib/postgresql/*/bin/initdb 2>/dev/null)" ] || have initdb || wanted="$wanted postgresql"
have ps || wanted="$wanted procps"
have promtool || wanted="$wanted prometheus"  # Evaluates the dashboard's queries.
have chromium || wanted="$wanted chromium"
have chromium-headless-shell || wanted="$wanted chromium-headless-shell"
have chromedriver || wanted="$wanted chromium-driver"
have ssconvert || wanted="$wanted gnumeric"  # Opens the XLSX export.
Rscript -e 'library(jsonlite)' >/dev/null 2>&1 || wanted="$wanted r-base-core r-cran-jsonlite"  # The R recipe.
if [ "${1:-}" = "--full" ]; then  # Only `make test-full` needs these.
    have redis-server || wanted="$wanted redis-server"
    have mvn || wanted="$wanted maven"  # Downloads Keycloak, and brings the Java that runs it.
    have nginx || [ -x /usr/sbin/nginx ] || wanted="$wanted nginx-light"  # The proxy of dev/managed.py.
    have WebKitWebDriver || wanted="$wanted webkit2gtk-driver"
    have Xvfb || wanted="$wanted xvfb xauth"
    have firefox-esr || wanted="$wanted firefox-esr"
    have soffice || wanted="$wanted libreoffice-calc"
fi
[ -n "$wanted" ] || exit 0

give_up() {
    echo "could not install$wanted ($1); outside CI, the tests that need them are skipped" >&2
    exit 1
}

have apt-get || give_up "no apt-get here"
if [ "$(id -u)" -eq 0 ]; then as_root=""; elif have sudo && sudo true; then as_root="sudo"; else
    give_up "run as root: apt-get install$wanted"
fi

# Prevent Debian from starting the services, because the tests run their own instances.
policy=/usr/sbin/policy-rc.d
if [ ! -e "$policy" ]; then
    printf '#!/bin/sh\nexit 101\n' | $as_root tee "$policy" >/dev/null && $as_root chmod 755 "$policy"
    trap '$as_root rm -f "$policy"' EXIT
fi
log=$(mktemp)
echo "installing$wanted" >&2
# shellcheck disable=SC2086
if ! { $as_root apt-get update && $as_root env DEBIAN_FRONTEND=noninteractive \
    apt-get install -y --no-install-recommends $wanted; } >"$log" 2>&1; then
    tail -n 20 "$log" >&2
    give_up "apt-get failed"
fi
rm -f "$log"
