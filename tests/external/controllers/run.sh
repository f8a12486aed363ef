#!/bin/sh
# The runner behind make test-controllers: sets up OpenDaylight and etcd 3.6 and 3.7, and plays incidents on them.
#   JDK_HOME  a JDK 21, on which the shards start; by default one in /usr/lib/jvm, or else conda-forge's
#   ATOMIX    an atomix-agent 3.1, which is not published; without it, Atomix is skipped
#   ONLY      a pytest -k expression
#   RECORD    1 rewrites tests/unit/cluster/recorded/
set -eu
cd "$(dirname "$0")/../../.."
export CONTROLLERS="$PWD/.venv/controllers"
ETCD_VERSIONS='3.6.17 3.7.4'
PLUGIN=org.apache.maven.plugins:maven-dependency-plugin:3.8.1
PYTEST=".venv/bin/python -m pytest -v -rP"

need() {
    command -v "$1" >/dev/null || { echo "make test-controllers needs $2." >&2; exit 2; }
}

set_up_jdk() {
    for JDK_HOME in ${JDK_HOME:-} /usr/lib/jvm/*21* "$CONTROLLERS/jdk/lib/jvm"; do
        [ ! -x "$JDK_HOME/bin/javac" ] || return 0
    done
    need micromamba 'a JDK 21: set JDK_HOME'
    micromamba create -q -y -p "$CONTROLLERS/jdk" -c conda-forge openjdk=21
}

set_up_opendaylight() (
    need mvn Maven
    cp -R tests/external/controllers/opendaylight "$CONTROLLERS"
    cd "$CONTROLLERS/opendaylight"
    mvn -q -B $PLUGIN:copy-dependencies -DincludeScope=runtime -DoutputDirectory=lib
    mvn -q -B $PLUGIN:copy -Dartifact=org.jolokia:jolokia-agent-jvm:2.6.0:jar:javaagent -DoutputDirectory=. -Dmdep.stripVersion
    "$JDK_HOME/bin/javac" -proc:none -nowarn -cp 'lib/*' Member.java
)

set_up_etcd() (
    mkdir -p "$CONTROLLERS/etcd-$1"
    cd "$CONTROLLERS/etcd-$1"
    [ ! -x etcd ] || return 0
    need go Go
    [ -f go.mod ] || go mod init etcd-build
    go get "go.etcd.io/etcd/server/v3@v$1" "go.etcd.io/etcd/etcdutl/v3@v$1"
    go build -mod=mod -o etcdutl go.etcd.io/etcd/etcdutl/v3
    go build -mod=mod -o etcd go.etcd.io/etcd/server/v3
)

mkdir -p "$CONTROLLERS"
set_up_jdk
export JDK_HOME
set_up_opendaylight
failed=''
for version in $ETCD_VERSIONS; do
    set_up_etcd "$version"
    # Status 5 means that ONLY selects none of these.
    PATH="$CONTROLLERS/etcd-$version:$PATH" $PYTEST -k "${ONLY:-}" tests/external/controllers/test_etcd.py \
        tests/device/cluster/agent/test_prepared_relays.py tests/device/cluster/test_store_lifetime.py \
        tests/unit/cluster/agent/test_restored_versions.py \
        tests/device/cluster/test_deployed_clusters.py::test_the_life_of_an_etcd_cluster ||
        [ $? -eq 5 ] || failed="$failed, etcd $version"
done
$PYTEST -k "${ONLY:-}" tests/external/controllers --ignore tests/external/controllers/test_etcd.py || [ $? -eq 5 ] || failed="$failed, controllers"
[ -z "$failed" ] || { echo "FAILED: ${failed#, }" >&2; exit 1; }
