#!/usr/bin/env bash
# Lints all Python code with ruff, and type-checks what is not a test with mypy. The client library is also checked for
# its format and strict types. The first run installs the tools from PyPI.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

requirements=.ci/python-requirements.txt
venv="${LASTMILE_CACHE:-$PWD/node_modules/.cache/lastmile}/python-checks"

# The copy of the requirements is written last, so an interrupted installation starts again.
if ! cmp -s "$requirements" "$venv/installed.txt" || [ ! -x "$venv/bin/python" ]; then
  if ! python3 -m venv --clear "$venv"; then
    echo 'ci: the Python checks need Python 3.14 or later with venv' >&2
    exit 1
  fi
  "$venv/bin/python" -m pip install --quiet --disable-pip-version-check --no-deps --only-binary :all: -r "$requirements"
  cp "$requirements" "$venv/installed.txt"
fi

code=0
"$venv/bin/ruff" check --quiet --no-cache . || code=1
library=deploy/clients/python
"$venv/bin/ruff" format --check --quiet --no-cache --config "$library/ruff.toml" \
  "$library" test/journeys/clients/python deploy/examples/python/sign.py || code=1
"$venv/bin/python" -m mypy --cache-dir "$venv/mypy-cache" --no-error-summary --ignore-missing-imports \
  --exclude "^(test|$library)/" --exclude-gitignore . || code=1
"$venv/bin/python" -m mypy --cache-dir "$venv/mypy-cache" --no-error-summary --config-file "$library/mypy.ini" \
  "$library/src" || code=1
exit "$code"
