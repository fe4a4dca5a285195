#!/bin/sh
':' //; for library in /usr/lib/dyld /usr/lib*/libatomic.so.1 /usr/lib/*/libatomic.so.1; do [ -e "$library" ] && exec node "$0" "$@"; done
':' //; sh "$(dirname "$(readlink -f "$0")")/../../node/bin/check-node" && exec node "$0" "$@"; exit 1
// The shell runs this file, and the lines above start Node. To Node, those lines are just two strings. If a shared library that Node
// needs may be missing, they check for it first and explain how to install it, since the loader's error would otherwise stop every
// program.
import '../../node/bin/upstart.js'
