# SPDX-License-Identifier: GPL-2.0-or-later
"""Sphinx configuration of the manual, which `make html` builds.

The source directory is the top of the tree, so that relative links work alike
in the manual and in a forge. For the same reason, the pages are plain Markdown
without directives: this file derives the navigation from docs/index.md,
converts the man pages with mandoc, and turns the JSON Schema into tables.
"""

import html
import json
import os
import re
import subprocess
from pathlib import Path

project = "Kemari"
extensions = ["myst_parser", "sphinx_rtd_theme"]
root_doc = "docs/index"
source_suffix = {".md": "markdown", ".in": "markdown"}
include_patterns = ["**.md", "**.[578].in"]
exclude_patterns = [".*", "_*", "html", "kemari-*", "overhead"]
nitpicky = True
myst_heading_anchors = 3
highlight_language = "none"
smartquotes = False  # Smart quotes would turn "--option" into a dash.

html_theme = "sphinx_rtd_theme"
html_title = "The Kemari manual"
html_theme_options = {"navigation_depth": 2}
html_static_path = ["manual.css"]
html_css_files = ["manual.css"]
html_copy_source = False
html_show_copyright = False
html_use_index = False

# The manual shows the paths of the Debian packages.
PATHS = {"bindir": "/usr/bin", "sbindir": "/usr/sbin", "sysconfdir": "/etc",
         "libexecdir": "/usr/libexec", "ocfdir": "/usr/lib/ocf"}


def toctrees(index):
    """Returns a hidden toctree for each chapter of the index page."""
    text = ""
    for chapter in index.split("\n## ")[1:]:
        caption = chapter.partition("\n")[0]
        text += f"\n```{{toctree}}\n:hidden:\n:caption: {caption}\n\n"
        for title, path in re.findall(r"^- \[(.*?)\]\((.*?)\)", chapter, re.M):
            text += f"{title} <{path}>\n"
        text += "```\n"
    return text


def man_to_markdown(docname, roff, all_docs):
    """Returns a man page as Markdown headings with raw HTML between them."""
    def link(match):
        for other in all_docs:
            if other.endswith(f"/{match[1]}.{match[2]}"):
                path = os.path.relpath(other, os.path.dirname(docname))
                return f'<a href="{path}.html">{match[1]}({match[2]})</a>'
        return match[0]

    for name, path in PATHS.items():
        roff = roff.replace(f"@{name}@", path)
    page = subprocess.check_output(
        ["mandoc", "-Thtml", "-Ofragment", "-Werror"], input=roff, text=True)
    body = re.search(r"<section.*</section>", page, re.S)[0]
    body = re.sub(r"</?section.*?>|<dt></dt>", "", body)
    body = re.sub(r"<b>([\w.-]+)</b>\((\d)\)", link, body)

    text = "# {}({})\n".format(*os.path.basename(docname).rsplit(".", 1))
    for kind, title, content in re.findall(
            r'<h\d class="(S[hs])".*?>(.*?)</h\d>(.*?)(?=<h\d|\Z)', body, re.S):
        title = html.unescape(" ".join(re.sub("<[^>]*>", "", title).split()))
        heading = f"## {title.capitalize()}" if kind == "Sh" else f"### {title}"
        text += (f'\n{heading}\n\n```{{raw}} html\n'
                 f'<div class="man">{content}</div>\n```\n')
    return text


def type_of(member):
    if "$ref" in member:
        return "[{0}](#{0})".format(os.path.basename(member["$ref"]))
    if "anyOf" in member:
        return " or ".join(map(type_of, member["anyOf"]))
    if "enum" in member:
        return ", ".join(f"`{value or 'null'}`" for value in member["enum"])
    if "items" in member:
        return f"array of {type_of(member['items'])}"
    types = member["type"]
    text = types if isinstance(types, str) else " or ".join(types)
    return text + (" (RFC 3339)" if "format" in member else "")


def schema_to_markdown(path):
    text = ""
    for name, entry in json.loads(path.read_text())["$defs"].items():
        text += f"\n### {name}\n\n{entry['description']}\n\n"
        if "properties" in entry:
            text += "| Member | Type | Content |\n|---|---|---|\n"
            for key, item in entry["properties"].items():
                text += f"| `{key}` | {type_of(item)} | {item['description']}\n"
        for value in entry.get("anyOf", []):
            text += f"- `{value['const']}`: {value['description']}\n"
    return text


def on_source_read(app, docname, source):
    if docname == root_doc:
        source[0] += toctrees(source[0])
    elif docname == "docs/interfaces":
        source[0] += schema_to_markdown(
            Path(app.srcdir, "kemarid/kemarictl/kemarictl.schema.json"))
    elif re.search(r"\.\d$", docname):
        source[0] = man_to_markdown(docname, source[0], app.env.found_docs)
    elif not docname.startswith("docs/"):
        # A component's README need not be listed in the index.
        app.env.metadata[docname]["orphan"] = True


def on_build_finished(app, _error):
    Path(app.outdir, "index.html").write_text(
        f'<meta http-equiv="refresh" content="0; url={root_doc}.html">\n')


def setup(app):
    app.connect("source-read", on_source_read)
    app.connect("build-finished", on_build_finished)
