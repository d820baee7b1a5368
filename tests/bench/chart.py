"""Draws a grouped bar chart as SVG.

The chart has its own background, because an embedded image cannot see the theme of the page around it. The palette is
Okabe and Ito's, for colour-blind readers, and each bar is labelled so that no information depends on colour alone."""

from html import escape

COLOURS = ("#0072b2", "#e69f00", "#009e73", "#cc79a7", "#d55e00")
WIDTH, MARGIN, COLUMNS = 840, 16, 2
LABEL_WIDTH, VALUE_WIDTH, LINE = 108, 56, 17  # in pixels


def text(x, y, content, attributes=""):
    return f'<text x="{x:.0f}" y="{y:.0f}"{attributes}>{escape(content)}</text>'


def panel(x, y, title, series, values):
    """Returns the elements of one group. Its scale is linear, and the longest bar fills the panel."""
    room = (WIDTH - MARGIN) / COLUMNS - MARGIN - LABEL_WIDTH - VALUE_WIDTH
    elements = [text(x, y, title, ' font-weight="bold" font-size="13"')]
    for name, value in values.items():
        y += LINE
        length = room * value / max(values.values())
        elements += [text(x, y, name),
                     f'<rect x="{x + LABEL_WIDTH:.0f}" y="{y - 10}" width="{length:.1f}" height="12" '
                     f'fill="{COLOURS[series.index(name)]}"/>',
                     text(x + LABEL_WIDTH + length + 5, y, f"{value:.{0 if value >= 100 else 1}f}")]
    return elements


def bars(title, series, groups):
    """Returns an SVG document. `groups` is {group title: {name: value}}, and `series` lists all the names."""
    elements, y, panels = [text(MARGIN, 28, title, ' font-weight="bold" font-size="16"')], 60, list(groups.items())
    for first in range(0, len(panels), COLUMNS):
        row = panels[first:first + COLUMNS]
        for column, (name, values) in enumerate(row):
            elements += panel(MARGIN + column * (WIDTH - MARGIN) / COLUMNS, y, name, series, values)
        y += LINE * (max(len(values) for _, values in row) + 2)
    elements.append(text(MARGIN, y - 4, "Each panel has its own linear scale.", ' fill="#57606a"'))
    height = y + MARGIN
    return "\n".join([
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{height}" viewBox="0 0 {WIDTH} {height}" '
        'font-family="Helvetica, Arial, sans-serif" font-size="12" fill="#1f2328">', f"<title>{escape(title)}</title>",
        f'<rect width="{WIDTH}" height="{height}" rx="6" fill="#f6f8fa"/>', *elements, "</svg>\n"])
