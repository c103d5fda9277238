# To be sourced, with $name (of the script) set: what the scripts share that run our node beside agave's. Sets $work (a folder), $peer and $PEER_BIN; whatever is added to
# `nodes` (processes) and the folder go with the shell. Ends the shell, and says so, if there are no peers on this machine.
interop=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
shared=${TANDEM_SHARED:-$interop/../../../shared}
[[ -x $shared/peer/setup.sh ]] || { echo "$name: skipped, there is no $shared/peer"; exit 0; }
work=$(mktemp -d "${TMPDIR:-/tmp}/tandem-$name.XXXXXX")
nodes=()

cleanup() {
  local status=$?
  trap - EXIT
  kill -TERM "${nodes[@]}" 2>/dev/null || true
  sleep 1
  kill -KILL "${nodes[@]}" 2>/dev/null || true
  if [[ $status != 0 ]]; then
    for log in "$work/tandem.log" "$work"/cluster/node-*.log; do
      [[ ! -f $log ]] || { printf -- '--- the last lines of %s\n' "${log##*/}"; grep -v 'bank frozen' "$log" | tail -n 20; } >&2
    done
  fi
  [[ -n ${KEEP:-} ]] && echo "kept: $work" || rm -rf "$work"
  exit "$status"
}
trap cleanup EXIT
trap 'exit 130' INT TERM

fail() { echo "$name: $*" >&2; exit 1; }
# An answer of the first node, or of that at $rpc_port: rpc METHOD [PARAMS]
rpc() { curl -s -m 5 -H 'content-type: application/json' -d "{\"jsonrpc\":\"2.0\",\"id\":1,\"method\":\"$1\",\"params\":${2:-[]}}" "http://127.0.0.1:${rpc_port:-8899}"; }
# until_true SECONDS WHAT COMMAND...
until_true() {
  local end=$((SECONDS + $1)) what=$2
  shift 2
  until "$@"; do ((SECONDS < end)) || fail "not within its time: $what"; sleep 0.5; done
}
# What a node logged of its frozen banks: slot and hash. Agave: `bank frozen: N hash: H ...`; ours: `bank frozen slot=N hash=H ...`.
hashes() { grep -hoE 'bank frozen:? (slot=)?[0-9]+ hash[:=] ?[1-9A-HJ-NP-Za-km-z]+' "$1" | sed -E 's/bank frozen:? (slot=)?([0-9]+) hash[:=] ?/\2 /' | sort -u; }
# compare OURS THEIRS (files of `hashes`): how many slots are in both as $both, and how many of them have the same hash as $equal.
compare() {
  both=$(join <(cut -d' ' -f1 "$1" | sort -u) <(cut -d' ' -f1 "$2" | sort -u) | wc -l)
  equal=$(comm -12 "$1" "$2" | wc -l)
}

peer=$("$shared/peer/setup.sh")
export PEER_BIN=$peer/bin-4.4.0
