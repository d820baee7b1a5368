# Changes files and units, and only those that differ from what is wanted.

# put FILE MODE [GROUP]: replaces the file atomically with standard input, unless it is already the same.
put() {
    local content=$tmp/put.$BASHPID new=${1%/*}/.${1##*/}.new
    cat >"$content"
    [ -s "$content" ] || fail "cannot generate $1"
    if [ ! -L "$1" ] && cmp -s "$content" "$1" && [[ $(stat -c %a:%G "$1") == $2:${3:-*} ]]; then
        return
    fi
    note_change
    (umask 022 && mkdir -p "${1%/*}")
    install -m "$2" ${3:+-g "$3"} "$content" "$new"
    sync "$new"
    mv "$new" "$1"
}

# when_changed NAME FILE... -- COMMAND...: runs the command unless it has succeeded with these contents before. A flag
# in memory would be lost if the script were interrupted between writing a file and restarting its reader. Each script
# keeps these records in its directory $stamps.
when_changed() {
    local stamp=$stamps/$1 sum
    shift
    local files=()
    while [ "$1" != -- ]; do
        files+=("$1")
        shift
    done
    sum=$(cat "${files[@]}" | sha256sum)
    if [ "$sum" != "$(cat "$stamp" 2>/dev/null)" ]; then
        note_change
        "${@:2}"
        mkdir -p "$stamps"
        echo "$sum" >"$stamp"
    fi
}

enable_unit() {
    ! systemctl --quiet is-enabled "$1" || return 0
    note_change
    quietly systemctl enable "$1"
}

activate_unit() {
    ! is_active "$1" || return 0
    note_change
    systemctl start "$1"
}

is_active() { systemctl --quiet is-active "$1"; }
