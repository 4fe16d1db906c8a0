# The life of an installation from the tarball.
# shellcheck shell=bash source-path=SCRIPTDIR
source "${0%/*}/common.sh"

local_files() {
  find /usr/local/{bin,lib/systemd,lib/sysusers.d,lib/holdfast,share} ! -type d 2>/dev/null | sort
}

mkdir old new
tar -C old --strip-components 1 -xf /mnt/old/*.tar.gz
tar -C new --strip-components 1 -xf /mnt/new/*.tar.gz
before=$(local_files || true)

step "installation"
touch old/share/holdfast/obsolete
old/install >/dev/null
prints '^ *holdfast cli' man holdfast-cli
has_licenses /usr/local/share/doc/holdfast/THIRD-PARTY-LICENSES
systemctl enable --quiet --now holdfast-server holdfast-sentinel
expect holdfast ps -o user= -p "$(main_pids holdfast-server)"
expect PONG /usr/local/lib/holdfast/bin/redis-cli PING
expect OK cli 6379 CONFIG REWRITE
populate 6379

step "an upgrade restarts nothing and keeps the configuration"
files=$(checksums /etc/holdfast)
pid=$(main_pids holdfast-server)
new/install >/dev/null
expect "$files" checksums /etc/holdfast
expect "$pid" main_pids holdfast-server
test ! -e /usr/local/share/holdfast/obsolete
systemctl restart holdfast-server
runs_installed_binary holdfast-server
check_data 6379

step "removal keeps the configuration and the data"
new/install --uninstall >/dev/null
expect '' pgrep --uid holdfast
expect "$before" local_files
expect "$files" checksums /etc/holdfast

step "the .deb takes over, and then the tarball refuses to install"
hash -r
dpkg --install /mnt/new/*.deb >/dev/null
systemctl start holdfast-server
check_data 6379
prints 'package is installed' new/install
