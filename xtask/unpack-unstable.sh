#!/bin/sh
# Usage: unpack-unstable.sh DIRECTORY PACKAGE...
#
# Unpacks Ruby or PHP packages of Debian unstable, with all their dependencies, in DIRECTORY/root.
# DIRECTORY/bin gets launchers that use that tree's libraries. The system's packages and package
# lists do not change.
set -eu
mkdir -p "$1"
cd "$1"
shift
root=$PWD/root
triplet=$(uname -m)-linux-gnu
libraries=$root/usr/lib/$triplet

private_apt() {
    apt-get -qq -o "Dir::State=$PWD/apt" -o "Dir::State::status=/dev/null" \
        -o "Dir::Cache=$PWD/apt" -o "Dir::Etc::SourceList=$PWD/apt/sources.list" \
        -o Dir::Etc::SourceParts=- -o Debug::NoLocking=1 "$@"
}

# LD_LIBRARY_PATH would also reach child processes, which need the system's C library.
relocate() {
    loader=$(echo "$libraries"/ld-linux-*)
    "$loader" --library-path "$libraries" "$root/usr/bin/patchelf" \
        --set-interpreter "$loader" --force-rpath --set-rpath "$libraries" "$1"
}

launcher() {
    printf '#!/bin/sh\n%s "$@"\n' "$2" >"bin/$1"
    chmod +x "bin/$1"
}

set_up_php() {
    php=$(echo "$root"/usr/bin/php[0-9]*)
    relocate "$php"
    grep -rlZ --include='*.php' /usr/share/php "$root/usr/share/php" |
        xargs -0r sed -i "s|/usr/share/php|$root&|g"
    # Laravel reads its default configuration from where Composer would have put it.
    ln -s php/Illuminate/config "$root/usr/share/config"
    {
        echo "include_path = \".:$root/usr/share/php\""
        echo "extension_dir = \"$(echo "$root"/usr/lib/php/20*)\""
        # Each file names the priority with which its extension is loaded.
        grep -H priority= "$root"/usr/share/php[0-9]*/*/*.ini | sort -t= -k2 | cut -d: -f1 |
            xargs -d '\n' cat
    } >php.ini
    launcher php "PHPRC='$PWD' PHP_INI_SCAN_DIR= exec '$php'"
}

set_up_ruby() {
    ruby=$(echo "$root"/usr/bin/ruby[0-9]*)
    relocate "$ruby"
    defaults=$root/usr/lib/ruby/vendor_ruby/rubygems/defaults/operating_system.rb
    sed -i "s|/usr/|$root&|" "$defaults"
    # The compiled-in load path has the system's older libraries.
    echo '$:.reject! { |dir| dir.start_with?("/usr/lib/", "/usr/local/lib/") }' >>"$defaults"
    load_path=$("$ruby" --disable-gems -e 'puts $:.map { |dir| ARGV[0] + dir }.join(":")' "$root")
    launcher ruby "RUBYLIB=\${RUBYLIB:+\$RUBYLIB:}'$load_path' exec '$ruby'"
    launcher bundle "exec '$PWD/bin/ruby' '$root/usr/bin/bundle'"
}

rm -rf apt bin root
mkdir -p apt/lists/partial apt/archives/partial bin
echo "deb http://deb.debian.org/debian unstable main" >apt/sources.list
private_apt update
private_apt install --yes --download-only --no-install-recommends patchelf "$@"
for archive in apt/archives/*.deb; do
    dpkg --extract "$archive" root
done
rm -r apt
if [ -d root/usr/lib/php ]; then set_up_php; else set_up_ruby; fi
