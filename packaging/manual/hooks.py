"""Hooks for mkdocs (see mkdocs.yml), so that the site works on its own, as files in a package."""

import json
import posixpath
import re
from itertools import cycle
from pathlib import Path

PROSE_WORDS = 8
LINK = re.compile(r"\[([^]]+)\]\((\.\./[^)#\s]*)[^)\s]*\)")


def slugify(heading, separator):
    """The anchor that Git hosts give a heading, so that one link works there and in the site."""
    return re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", separator)


def on_config(config):
    config["mdx_configs"].setdefault("toc", {})["slugify"] = slugify
    return config


def on_page_markdown(markdown, page, **_):
    """Replaces links to source files, which the site lacks, with their paths."""

    def replace(link):
        text = link[1]
        path = posixpath.normpath(posixpath.join("docs", posixpath.dirname(page.file.src_uri), link[2]))
        if path.startswith("docs/"):
            return link[0]
        return text if text.startswith("`") else f"{text} (`{path}` in the source tree)"

    return LINK.sub(replace, markdown)


def text_of(html):
    return re.sub(r"<[^>]*>", "", html)


def narrow_table(table):
    """Prepares a table for narrow screens.  One with prose becomes a list of labeled cells there; the others scroll."""
    html = table[0]
    if all(len(text_of(cell).split()) < PROSE_WORDS for cell in re.findall(r"<td>(.*?)</td>", html)):
        return f'<div class="table">{html}</div>'
    labels = cycle(text_of(header).replace('"', "&quot;") for header in re.findall(r"<th>(.*?)</th>", html))
    html = re.sub("<td>", lambda _: f'<td data-label="{next(labels)}">', html)
    return f'<div class="table prose">{html}</div>'


def on_page_content(html, **_):
    return re.sub(r"<table>.*?</table>", narrow_table, html, flags=re.DOTALL)


def on_post_page(output, page, **_):
    """Keeps the Markdown next to the HTML, for readers without a browser."""
    copy = Path(page.file.abs_dest_path).with_suffix(".md")
    copy.parent.mkdir(parents=True, exist_ok=True)
    copy.write_text(page.markdown, encoding="utf-8")
    return output


def on_post_build(config):
    """Turns the search index into a script, because a page opened from a file can neither fetch JSON nor start a worker."""
    search = Path(config["site_dir"]) / "search"
    titles, sections = {}, []
    for entry in json.loads((search / "search_index.json").read_text(encoding="utf-8"))["docs"]:
        page, _, anchor = entry["location"].partition("#")
        # The entry for a whole page comes first, and only repeats the text of its sections
        if anchor:
            sections.append({**entry, "page": titles[page]})
        else:
            titles[page] = entry["title"]
    (search / "sections.js").write_text(f"const sections = {json.dumps(sections)};\n", encoding="utf-8")

    for unused in ("search_index.json", "main.js", "worker.js", "../sitemap.xml", "../sitemap.xml.gz"):
        (search / unused).unlink(missing_ok=True)
