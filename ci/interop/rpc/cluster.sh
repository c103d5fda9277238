# To be sourced, with $validator and $TANDEM_PEER set: a cluster of one agave node that has all the stake (JSON-RPC at 127.0.0.1:8899), followed by another of agave
# (8909) and by one of ours (8919), each with all that it can serve. Sets $work (a folder), $peer, $cluster and $leader (a process); all of it goes with the shell.
work=$(mktemp -d "${TMPDIR:-/tmp}/tandem-rpc.XXXXXX")
nodes=()

cleanup() {
  local status=$?
  trap - EXIT
  kill -TERM "${nodes[@]}" 2>/dev/null || true
  sleep 1
  kill -KILL "${nodes[@]}" 2>/dev/null || true
  if [[ $status != 0 && -f $work/tandem.log ]]; then
    printf -- '--- the last lines of our log\n' >&2
    tail -n 20 "$work/tandem.log" >&2
  fi
  [[ -n ${KEEP:-} ]] && echo "kept: $work" || rm -rf "$work"
  exit "$status"
}
trap cleanup EXIT
trap 'exit 130' INT TERM

peer=$TANDEM_PEER
export PEER_BIN=$peer/bin
cluster=$work/cluster
# One node has all the stake: when it is gone, nobody makes a block.
"$peer/peer-genesis.sh" "$cluster" 1 64 >"$work/genesis.log" 2>&1 || { cat "$work/genesis.log" >&2; exit 1; }
"$PEER_BIN/solana-keygen" new -s --no-bip39-passphrase -o "$cluster/keys/identity-1.json" >/dev/null
"$PEER_BIN/solana-keygen" new -s --no-bip39-passphrase -o "$cluster/keys/identity-2.json" >/dev/null

export PEER_SNAPSHOTS=--no-snapshots RUST_LOG=warn
"$peer/peer-node.sh" "$cluster" 0 &
leader=$!
nodes+=("$leader")
cp -r "$cluster/genesis-ledger" "$cluster/node-1"
until (exec 3<>/dev/tcp/127.0.0.1/8001) 2>/dev/null; do kill -0 "$leader"; sleep 0.2; done
LD_PRELOAD=$peer/nofile_shim.so "$PEER_BIN/agave-validator" --ledger "$cluster/node-1" --identity "$cluster/keys/identity-1.json" --no-voting --entrypoint 127.0.0.1:8001 \
  --gossip-port 8101 --dynamic-port-range 8102-8160 --rpc-port 8909 --bind-address 127.0.0.1 --rpc-bind-address 127.0.0.1 --allow-private-addr \
  --no-xdp --no-os-network-limits-test --no-poh-speed-test --no-port-check --no-snapshot-fetch --no-genesis-fetch --no-snapshots \
  --full-rpc-api --enable-rpc-transaction-history --enable-extended-tx-metadata-storage --rpc-pubsub-enable-block-subscription --rpc-pubsub-enable-vote-subscription \
  --log "$work/agave.log" >/dev/null &
nodes+=($!)
mkdir "$work/tandem"
cp "$cluster/genesis-ledger"/genesis.* "$work/tandem"
RUST_LOG=info "$validator" -l "$work/tandem" --identity "$cluster/keys/identity-2.json" --no-voting --entrypoint 127.0.0.1:8001 \
  --gossip-port 8201 --dynamic-port-range 8202-8260 --rpc-port 8919 --bind-address 127.0.0.1 --rpc-bind-address 127.0.0.1 --allow-private-addr \
  --no-snapshot-fetch --no-genesis-fetch --no-snapshots \
  --full-rpc-api --enable-rpc-transaction-history --enable-extended-tx-metadata-storage --rpc-pubsub-enable-block-subscription --rpc-pubsub-enable-vote-subscription \
  --log "$work/tandem.log" &
nodes+=($!)
