# SPDX-License-Identifier: GPL-2.0-or-later
# Checks of the text of the sources; included by Makefile.am.
lint_tests = \
	tests/lint/tidy \
	tests/lint/checkpatch \
	tests/lint/core-includes \
	tests/lint/effects \
	tests/lint/engine-includes \
	tests/lint/exempt \
	tests/lint/layers \
	tests/lint/format \
	tests/lint/hardening \
	tests/lint/headers \
	tests/lint/image-tools \
	tests/lint/javascript \
	tests/lint/length \
	tests/lint/markdown \
	tests/lint/mypy \
	tests/lint/python \
	tests/lint/shell \
	tests/lint/spdx \
	tests/lint/words
TESTS += $(lint_tests)
EXTRA_DIST += $(lint_tests) tests/lint/check_manual.py \
	tests/lint/check_markdown.py tests/lint/check_terms.py \
	tests/lint/cycles.py tests/lint/lib.sh \
	tests/lint/exempt.list .clang-tidy .mypy.ini tests/.clang-tidy
