# shellcheck shell=bash
# Makes a throwaway Debian or Ubuntu root and runs commands in it. The script that sources this file sets $work.
: "${work:?}"

# Shows a command's output only if it fails.
quietly() { "$@" >"$work/step.log" 2>&1 || { tail -n 20 "$work/step.log" >&2; exit 1; }; }

# Creates $work/system for the suite $1, or copies the bootstrapped folder that $TANDEM_BASE_SYSTEM names.
make_system() {
  local script=/usr/share/debootstrap/scripts/$1 components=main mirror=http://deb.debian.org/debian
  if [[ -n ${TANDEM_BASE_SYSTEM:-} ]]; then
    cp -a --reflink=auto "$TANDEM_BASE_SYSTEM/." "$work/system"
  else
    command -v debootstrap >/dev/null || { echo 'debootstrap is missing: apt install debootstrap' >&2; exit 1; }
    # Debian's debootstrap does not know the newer releases of Ubuntu, which all have the same script.
    [[ -e $script ]] || script=${script%/*}/gutsy
    ! grep -q ubuntu-archive "$script" || components=main,universe mirror=http://archive.ubuntu.com/ubuntu
    quietly unshare --mount debootstrap --variant=minbase --components="$components" \
      --include=systemd-sysv,openssh-server,sudo "$1" "$work/system" "${TANDEM_DEBIAN_MIRROR:-$mirror}" "$script"
  fi
  # No package may start a service while the system is not booted.
  printf '#!/bin/sh\nexit 101\n' | install /dev/stdin "$work/system/usr/sbin/policy-rc.d"
}

# Runs the shell command $1 in /tmp of $work/system.
in_system() {
  unshare --pid --fork --mount --root="$work/system" --wd=/tmp env -u TMPDIR DEBIAN_FRONTEND=noninteractive \
    PATH=/usr/sbin:/usr/bin:/sbin:/bin sh -ec "mount -t proc proc /proc; $1"
}
