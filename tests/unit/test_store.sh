#!/bin/bash
# SPDX-License-Identifier: GPL-2.0-or-later
# `kemarictl replica`: what the replica store finds in real files.
# shellcheck source=tests/unit/own_folders.sh
. "$(dirname "$0")/own_folders.sh"
rm "$log"
mkdir /run/small
mount -t tmpfs -o size=3m kemari-test /run/small
exec /usr/bin/python3 -B "$(dirname "$0")/store.py" "$build/kemarictl" "$state"
