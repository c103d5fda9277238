# shellcheck shell=bash
# Boots machines from $work/system on a closed network. `booted` sources this file in namespaces of its own. The
# operator's computer, DNS and the cluster's own node are at 10.0.0.4.
: "${work:?}"

say() { printf '[%4s s] %s\n' "$SECONDS" "$*"; }
fail() {
  echo "FAILED: $*" >&2
  for number in 1 2 3; do
    echo "--- machine $number"
    on "$number" 'journalctl -u tandem-validator -n 15 --no-pager; tail -qn 15 /home/sol/*.log 2>/dev/null; true' || tail "$work/console-$number.log"
  done >&2
  exit 1
}
until_true() { # until_true SECONDS WHAT COMMAND…
  local limit=$((SECONDS + $1)) what=$2
  shift 2
  until "$@" >"$work/last.out" 2>&1; do
    ((SECONDS < limit)) || { cat "$work/last.out" >&2; fail "$what: not so after all"; }
    sleep 1
  done
  say "$what"
}

rm -f "$work/key"
ssh-keygen -q -t ed25519 -N '' -f "$work/key"
echo "* $(cat "$work/system/etc/ssh/ssh_host_ed25519_key.pub")" >"$work/known_hosts"
export SSH="ssh -F none -i $work/key -o UserKnownHostsFile=$work/known_hosts -o BatchMode=yes -o ConnectTimeout=5 -o KexAlgorithms=curve25519-sha256"
# Runs the shell command $2 on machine $1, as the sudo user or in a root shell.
as_operator() { $SSH "ubuntu@10.0.0.$1" "$2"; }
on() { as_operator "$1" "sudo sh -c ${2@Q}"; }

ip link set lo up
ip link add wire type bridge
ip addr add 10.0.0.4/24 dev wire
ip link set wire up
mount -t tmpfs none /run
mount -t cgroup2 none /sys/fs/cgroup

start_dns() {
  dnsmasq --no-daemon --conf-file=/dev/null --no-resolv --no-hosts --listen-address=10.0.0.4 --bind-interfaces --local=/example/ \
    --host-record=one.example,two.example,10.0.0.4 2>>"$work/dns.log" &
  dns=$!
}
stop_dns() { kill "$dns"; wait "$dns" || true; }

machine() { # machine NUMBER NAME
  local root=$work/$2
  cp -a --reflink=auto "$work/system" "$root"
  echo "$2" >"$root/etc/hostname"
  # Only this user can log in, not root.
  chroot "$root" useradd --create-home --shell /bin/bash ubuntu
  install -D -m 644 "$work/key.pub" "$root/home/ubuntu/.ssh/authorized_keys"
  echo 'ubuntu ALL=(ALL) NOPASSWD: ALL' >"$root/etc/sudoers.d/ubuntu"
  printf '127.0.0.1 localhost %s\n' "$2" >"$root/etc/hosts"
  rm -f "$root/etc/resolv.conf"
  echo 'nameserver 10.0.0.4' >"$root/etc/resolv.conf"
  ip netns add "$2"
  ip link add "machine$1" master wire type veth peer name eth0 netns "$2"
  ip link set "machine$1" up
  printf 'link set lo up\naddr add 10.0.0.%s/24 dev eth0\nlink set eth0 up\n' "$1" | ip -n "$2" -batch -
  power "$2" >"$work/console-$1.log" 2>&1 </dev/null &
}
power() {
  # That status asks for a reboot.
  local status=133 boots=0
  while ((status == 133)); do
    status=0 boots=$((boots + 1))
    mkdir "/sys/fs/cgroup/$1-$boots"
    echo "$BASHPID" >"/sys/fs/cgroup/$1-$boots/cgroup.procs"
    # agave needs io_uring and locked memory.
    systemd-nspawn --directory="$work/$1" --boot --register=no --keep-unit --link-journal=no --resolv-conf=off \
      --capability=CAP_IPC_LOCK --system-call-filter='@aio @memlock' --network-namespace-path="/run/netns/$1" || status=$?
  done
}
