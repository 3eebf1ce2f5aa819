# SPDX-License-Identifier: GPL-2.0-or-later
# The manual; included by Makefile.am.
manual_output = html

# Any warning fails the build. -E rereads all pages, because Sphinx would not
# repeat the warnings of a cached page.
html-local:
	$(AM_V_GEN)LC_ALL=C.UTF-8 $(SPHINX_BUILD) -q -E -W --keep-going \
		-D version=$(PACKAGE_VERSION) -c $(srcdir)/docs \
		$(srcdir) $(manual_output)

clean-local:
	rm -rf html

# The SVG files are committed, so that a forge can show them. Run this target
# after you change a Graphviz source. It needs the package graphviz.
.PHONY: diagrams
diagrams:
	for file in $(srcdir)/docs/images/*.dot; do \
		dot -Tsvg -o "$${file%.dot}.svg" "$$file" || exit; \
	done
