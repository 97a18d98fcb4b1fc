# Shared by .ci/run and .ci/full. Steps run one at a time, because nodes that starve beside a CPU-bound step
# elect new leaders. A failed step does not stop the run: all failures are reported at the end.
# Every tool runs through npm, which puts the project's own Node first; the machine's may be older.
set -uo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.." || exit 1

# A missing tool fails its tests instead of skipping them.
export KVORUM_REQUIRE_REDIS=1 KVORUM_REQUIRE_DOCKER=1 NO_COLOR=1
REPORT_LINES=300
logs=$PWD/.ci/logs
rm -rf "$logs" && mkdir "$logs"
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
summary=()
failed=()

# step NAME COMMAND...: runs the command, and keeps its output in .ci/logs/NAME.log.
step() {
  local name=$1 started=$SECONDS outcome=passed
  printf '\n=== %s: %s (%d s)\n' "$name" "${*:2}" "$SECONDS"
  if ! "${@:2}" </dev/null 2>&1 | tee "$logs/$name.log"; then
    outcome=FAILED
    failed+=("$name")
  fi
  summary+=("$(printf '%-7s %-16s %4d s' "$outcome" "$name" $((SECONDS - started)))")
  [ "$outcome" = passed ]
}

# Prints the end of each failed step's output and a line per step, and exits.
finish() {
  local name
  for name in "${failed[@]}"; do
    printf '\n=== %s FAILED; all its output is in .ci/logs/%s.log\n' "$name" "$name"
    tail -n "$REPORT_LINES" "$logs/$name.log"
  done
  printf '\n'
  printf '%s\n' "${summary[@]}"
  if [ ${#failed[@]} -gt 0 ]; then
    printf '=== FAILED: %s (%d s)\n' "${failed[*]}" "$SECONDS"
    exit 1
  fi
  printf '=== all passed (%d s)\n' "$SECONDS"
  exit 0
}

as_root() { if [ "$(id -u)" = 0 ]; then "$@"; else sudo "$@"; fi; }

has_engine() { docker version --format '{{.Server.Version}}' >/dev/null 2>&1; }

# A running Docker engine is used as it is. Otherwise one is installed that needs no container registry.
engine=
if ! has_engine; then
  engine=$scratch/engine
  export DOCKER_HOST=unix://$engine/docker.sock DOCKER_CONFIG=$engine/config
  # Such an engine leaves the firewall alone, so a build reaches npm only on the host's network.
  export BASE_IMAGE=local/node:24 BUILD_NETWORK=host
  trap 'if has_engine; then as_root scripts/docker/engine.sh stop "$engine"; fi; as_root rm -rf "$scratch"' EXIT
fi

# install_tools PACKAGE...: the programs that both tiers need, and these Debian packages.
install_tools() {
  local browser=()
  if [ -z "${CHROMIUM:-}" ]; then browser=(chromium); fi
  as_root apt-get update -qq &&
    as_root env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends \
      git curl redis-server redis-tools netcat-openbsd iptables strace "${browser[@]}" "$@" >/dev/null || return 1
  if [ -n "$engine" ]; then as_root scripts/docker/engine.sh install "$engine"; fi
}

# test_containers ARGUMENT...: runs the suite "cluster" with these arguments of Vitest.
test_containers() {
  if [ -n "$engine" ]; then
    as_root scripts/docker/engine.sh start "$engine" &&
      as_root chmod a+rw "$engine/docker.sock" &&
      scripts/docker/base-image.sh node_modules/node/bin/node "$BASE_IMAGE" || return 1
  fi
  npm test -- --project cluster "$@"
}

# with_npm_ci COMMAND...: runs the command while npm installs.
with_npm_ci() {
  npm ci --no-audit --no-fund &
  local npm=$! status=0
  "$@" || status=1
  wait "$npm" && return "$status"
}
