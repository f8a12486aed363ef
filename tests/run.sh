#!/bin/sh
# The test runner behind the Makefile: tests/run.sh lint|quick|test|integration|scenarios|slow|long. The Makefile does the set-up first.
# Every step runs even if an earlier one failed; the last line names the failed steps.
set -u
cd "$(dirname "$0")/.."
BIN=.venv/bin
PYTEST="$BIN/python -m pytest"
PARALLEL='--dist loadgroup --no-loadscope-reorder --max-worker-restart 0 -n'
LOGS=.pytest_cache/logs
# More workers than cores: many slow tests wait for a timer or a daemon.
WORKERS=${WORKERS:-4}
# Or each of the many processes that import NumPy starts threads, which spin.
export OPENBLAS_NUM_THREADS=1
started_s=$(date +%s)
failed=''
mkdir -p $LOGS
trap 'exit 130' INT TERM

# step NAME COMMAND...
step() {
    name=$1
    shift
    "$@" || failed="$failed, $name"
}

run_fast_linters() {
    step 'ruff check' $BIN/ruff check .
    step 'ruff format' $BIN/ruff format --check .
    step javascript $BIN/python -m tools.javascript
    step import-linter $BIN/lint-imports --no-logo
}

run_linters() {
    run_fast_linters
    step mypy $BIN/mypy
}

# run_tests NAME OPTIONS...: tests/support/scheduling.py defines the parts.
run_tests() {
    name=$1
    shift
    step "$name" $PYTEST --junitxml="$LOGS/$name.xml" --costs="$LOGS/$name.jsonl" "$@"
}

compile_kernels() {
    sh nfvportal/server/setup.sh loops
}

# Collecting compiles the test files and creates the database template once, and not in every worker.
prepare_tests() {
    compile_kernels || return
    $PYTEST --collect-only >/dev/null 2>&1 || true
}

case "${1:-}" in
lint)
    run_linters
    ;;
quick)
    run_fast_linters
    run_tests quick tests/unit --part fast $PARALLEL 3
    ;;
test)
    prepare_tests >"$LOGS/kernels.txt" 2>&1 &
    kernels=$!
    run_linters
    step kernels wait $kernels
    cat "$LOGS/kernels.txt"
    # The demo needs more than one core.
    run_tests demo tests/system/demo --part demo
    run_tests fast tests/unit --part fast $PARALLEL 3
    ;;
integration)
    step kernels compile_kernels
    run_tests device tests/device --part device $PARALLEL "$WORKERS"
    ;;
scenarios)
    step kernels compile_kernels
    run_tests scenarios --part system --part slow $PARALLEL "$WORKERS"
    ;;
slow)
    step kernels compile_kernels
    run_tests queue --part system --part device --part slow $PARALLEL "$WORKERS"
    ;;
long)
    step kernels compile_kernels
    run_tests timing tests/timing --part timing
    run_tests long --part long $PARALLEL "$WORKERS"
    ;;
*)
    echo "usage: $0 lint|quick|test|integration|scenarios|slow|long" >&2
    exit 2
    ;;
esac

if [ -n "$failed" ]; then
    echo "FAILED: ${failed#, }, on Linux $(uname -r)" >&2
    exit 1
fi
echo "All checks passed in $(($(date +%s) - started_s)) s."
