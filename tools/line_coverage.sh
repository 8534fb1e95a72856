#!/bin/sh
# Measure which lines of src/wsaios the fast and the slow tests run, also in the processes that they start.
# It measures the checkout in the current folder, which may be another one than that of this script.
# A process that ends by a signal saves nothing, so the result is a lower bound.
# Usage: tools/line_coverage.sh PYTHON PYTEST_ARGUMENT...        It installs coverage.py for PYTHON.
set -eu
python=$1
shift
here=$(pwd -P)
folder=$here/build/coverage

"$python" -m pip install -q --disable-pip-version-check coverage==7.17.3
rm -rf "$folder"
mkdir -p "$folder"
# The paths are absolute, because many tests start processes in other folders.
# The warnings are off, because many tests compare what those processes print.
export COVERAGE_RCFILE="$folder/settings.ini"
cat >"$COVERAGE_RCFILE" <<END
[run]
source_dirs = $here/src/wsaios
data_file = $folder/data
patch = subprocess, _exit
disable_warnings = no-data-collected, module-not-measured, module-not-imported, already-imported
END

# Measuring slows the tests down. If one fails for that reason, still report the lines.
status=0
"$python" -m coverage run -m pytest "$@" || status=$?
"$python" -m coverage combine --quiet
"$python" -m coverage report --precision 2 --show-missing >"$folder/report.txt"
sed -n '1p;$p' "$folder/report.txt"
echo "The lines that did not run are listed in $folder/report.txt"
exit $status
