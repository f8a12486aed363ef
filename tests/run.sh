#!/bin/sh
# The test runner behind the Makefile: tests/run.sh lint|quick|test|integration|scenarios. The Makefile does the set-up first.
# Every step runs even if an earlier one failed; the last line names the failed steps.
set -u
cd "$(dirname "$0")/.."
BIN=.venv/bin
PYTEST="$BIN/python -m pytest"
PARALLEL='--dist loadgroup --no-loadscope-reorder -n'
LOGS=.pytest_cache/logs
# The tiers, as marker expressions. tests/unit/architecture/test_tiers.py checks that each test is in exactly one.
TEST='smoke or not (slow or lab or browser or timed or scenario or background or services or vm)'
INTEGRATION='(slow or lab or browser or timed) and not (smoke or scenario or background or services or vm)'
SCENARIOS='(scenario or background or services) and not vm'
started_s=$(date +%s)
failed=''
background=''
mkdir -p $LOGS
trap 'kill -INT $background 2>/dev/null; wait; exit 130' INT TERM

# step NAME COMMAND...
step() {
    name=$1
    shift
    "$@" || failed="$failed, $name"
}

# start NAME COMMAND...: run a step in the background, until `collect NAME $!`.
start() {
    name=$1
    shift
    # A shell's background jobs ignore SIGINT, and only after that signal does pytest remove what its tests made.
    env --default-signal=INT "$@" >"$LOGS/$name.txt" 2>&1 &
    background="$background $!"
}

# collect NAME PID: wait for a background step and print its log.
collect() {
    step "$1" wait "$2"
    cat "$LOGS/$1.txt"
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

# start_at NICENESS NAME EXPRESSION [OPTIONS]: run tests in the background.
start_at() {
    # Linux shares CPU time between sessions. Only root can raise the share of one.
    start "$2" setsid sh -c '{ echo "$0" >/proc/self/autogroup; } 2>/dev/null; exec "$@"' "$1" \
        $PYTEST -m "$3" --junitxml "$LOGS/$2.xml" ${4:-}
}

# start_timed NAME EXPRESSION [FOLDER]: a tier's timed tests generate traffic, so they get a larger share.
start_timed() {
    rm -f "$LOGS/$1.xml" "$LOGS/$1-timed.xml"
    start_at -10 "$1-timed" "($2) and timed" ${3:-}
}

# start_background NAME EXPRESSION: tests that only compute get a smaller one. With it, a long one can take most of the tier's time.
start_background() {
    start_at 6 "$1" "($2) and not timed" "$PARALLEL 2 --timeout 3600"
}

# run_untimed NAME EXPRESSION [OPTIONS]
run_untimed() {
    step "$1" $PYTEST -m "($2) and not timed" --junitxml "$LOGS/$1.xml" ${3:-}
}

show_slowest() {
    $BIN/python -I tests/support/durations.py "$LOGS/$1.xml" "$LOGS/$1-timed.xml" ${2:+"$LOGS/$2.xml"}
}

case "${1:-}" in
lint)
    run_linters
    ;;
quick)
    run_fast_linters
    step quick $PYTEST -m "($TEST) and not smoke" $PARALLEL 3
    ;;
test)
    start kernels sh nfvportal/supervise/setup.sh loops
    kernels=$!
    run_linters
    # Compiles the test files and creates the database template once, and not in every worker.
    $PYTEST --collect-only >/dev/null 2>&1
    collect kernels $kernels
    echo 'Starting the demo for the smoke tests; their output follows when they end.'
    # The demo needs more than one core. Beside the workers, it starves them and is starved itself.
    start_timed test "$TEST" tests/system/demo
    collect test-timed $!
    run_untimed test "$TEST" "$PARALLEL 3"
    show_slowest test
    ;;
integration)
    step kernels sh nfvportal/supervise/setup.sh loops
    start_timed integration "$INTEGRATION"
    collect integration-timed $!
    # More workers than cores: many of these tests wait for a lab or a daemon.
    run_untimed integration "$INTEGRATION" "$PARALLEL 5"
    show_slowest integration
    ;;
scenarios)
    step kernels sh nfvportal/supervise/setup.sh loops
    # Two portals at a time. With a third, real-time agents leave the portals too little of two cores.
    start_timed scenarios "$SCENARIOS"
    timed=$!
    start_background background "$SCENARIOS and background"
    computing=$!
    run_untimed scenarios "$SCENARIOS and scenario"
    # The timed scenarios often wait, and end long after the others. These tests use the CPU meanwhile.
    run_untimed services "$SCENARIOS and services" "$PARALLEL 3"
    collect background $computing
    collect scenarios-timed $timed
    show_slowest scenarios services
    ;;
*)
    echo "usage: $0 lint|quick|test|integration|scenarios" >&2
    exit 2
    ;;
esac

if [ -n "$failed" ]; then
    echo "FAILED: ${failed#, }" >&2
    exit 1
fi
echo "All checks passed in $(($(date +%s) - started_s)) s."
