# debian.sh, to be sourced: reads a suite of Debian that is not the machine's own, by apt.
#
# apt works on a state, a cache and a dpkg status (empty) of its own, all of it in the folder $work, so the machine's
# packages and lists stay as they are, while signatures are checked as usual. The mirror is the one that the machine's own
# apt sources name; only the suite is changed. What comes is unpacked by whoever asked, never installed.
#
#   work=FOLDER suite=trixie; read_suite "deb deb-src"; apt-get -c "$work/apt.conf" ..
#   unpack_into ROOT PACKAGE...
#   suite=trixie; keep_root ROOT PACKAGE...
#
# architecture=arm64 takes those of another processor. fail TEXT... ends the script.
# shellcheck shell=sh disable=SC2154
keyring=/usr/share/keyrings/debian-archive-keyring.gpg
codename=$(. /etc/os-release && echo "${VERSION_CODENAME:-}")

fail() {
  echo "${0##*/}: $*" >&2
  exit 1
}

read_suite() { # TYPES: deb, deb-src or both
  [ -r "$keyring" ] || fail "no $keyring: apt-get install debian-archive-keyring"
  uri=$(mirror)
  [ -n "$uri" ] ||
    fail "no 'deb' source for '$codename' in /etc/apt/sources.list or /etc/apt/sources.list.d to take the mirror from"
  mkdir -p "$work/state/lists/partial" "$work/cache/archives/partial" "$work/none" "$work/log"
  : > "$work/status"
  for type in $1; do echo "$type [signed-by=$keyring] $uri $suite main"; done > "$work/sources.list"
  apt_config > "$work/apt.conf"
  apt-get -c "$work/apt.conf" -qq -o APT::Update::Error-Mode=any update ||
    fail "apt could not read $suite from the mirror in the machine's apt sources (see above)." \
      "If it named a missing key, debian-archive-keyring is too old: apt-get install debian-archive-keyring"
}

# With all that they depend on, which makes a root that chroot can enter.
unpack_into() { # ROOT PACKAGE...
  into=$1
  shift
  apt-get -c "$work/apt.conf" -qq -y --download-only install "$@" >"$work/log/download" 2>&1 || {
    cat "$work/log/download" >&2
    fail "apt could not download the packages of $suite (see above)"
  }
  # base-files first: it brings the links /bin -> usr/bin, /lib -> usr/lib that the others build upon.
  for deb in "$work"/cache/archives/base-files_*.deb "$work"/cache/archives/*.deb; do
    dpkg-deb --extract "$deb" "$into"
  done
  rm -rf "$into"/usr/share/doc "$into"/usr/share/man "$into"/usr/share/locale "$into"/usr/share/info
  mkdir -p "$into/dev" "$into/tmp" "$into/root"
  chmod 1777 "$into/tmp"
  # Without the right to make a device an empty file does: reads end at once, and little is written.
  mknod -m 666 "$into/dev/null" c 1 3 2>/dev/null || : > "$into/dev/null"
  mknod -m 666 "$into/dev/urandom" c 1 9 2>/dev/null || true
}

# Both steps, unless the root is there already with just these packages.
keep_root() { # ROOT PACKAGE...
  [ "$(cat "$1/.packages" 2>/dev/null)" != "$*" ] || return 0
  work=$1.apt
  rm -rf "$1" "$work"
  mkdir -p "$1"
  read_suite deb
  unpack_into "$@"
  rm -rf "$work"
  echo "$*" >"$1/.packages"
}

# The first URI of a `deb` source for this machine's release, from both formats that apt reads.
mirror() {
  find /etc/apt/sources.list /etc/apt/sources.list.d -type f \
    \( -name '*.list' -o -name '*.sources' \) 2>/dev/null | sort | while read -r file; do
    case $file in
      *.sources) deb822 "$file" ;;
      *) one_line "$file" ;;
    esac
  done | head -n 1
}

one_line() {  # deb [option=value ...] URI SUITE COMPONENT...
  awk -v codename="$codename" '
    $1 == "deb" { sub(/^[ \t]*deb[ \t]+/, ""); sub(/^\[[^]]*\][ \t]*/, ""); if ($2 == codename) print $1 }
  ' "$1"
}

deb822() {  # stanzas of "Field: value", ended by an empty line; a continued line starts with a blank
  awk -v codename="$codename" '
    function stanza(   i, n, suites, uris) {
      n = split(value["suites"], suites, " ")
      for (i = 1; i <= n; i++)
        if (suites[i] == codename && (" " value["types"] " ") ~ / deb / && value["enabled"] != "no") {
          split(value["uris"], uris, " "); print uris[1]
        }
      split("", value)
    }
    /^#/ { next }
    /^[ \t]*$/ { stanza(); next }
    /^[ \t]/ { value[field] = value[field] " " $0; next }
    { field = tolower(substr($0, 1, index($0, ":") - 1)); v = substr($0, index($0, ":") + 1)
      gsub(/^[ \t]+|[ \t]+$/, "", v); value[field] = v }
    END { stanza() }
  ' "$1"
}

# Everything apt would write to or take decisions from, moved into $work. Read after the machine's own
# configuration (-c), so that a proxy set there still counts, and the hooks set there do not run.
apt_config() {
  cat <<EOF
Dir::State "$work/state";
Dir::State::status "$work/status";
Dir::Cache "$work/cache";
Dir::Etc::sourcelist "$work/sources.list";
Dir::Etc::sourceparts "$work/none";
Dir::Etc::preferences "$work/none/preferences";
Dir::Etc::preferencesparts "$work/none";
Dir::Log "$work/log";
APT::Architecture "${architecture:=$(dpkg --print-architecture)}";
APT::Architectures "$architecture";
APT::Install-Recommends "false";
APT::Default-Release "";
APT::Sandbox::User "";
#clear APT::Update::Pre-Invoke;
#clear APT::Update::Post-Invoke;
#clear APT::Update::Post-Invoke-Success;
#clear DPkg::Pre-Invoke;
#clear DPkg::Post-Invoke;
EOF
}
