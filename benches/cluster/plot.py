"""Draws latencies over the time of a fault as SVG, on a logarithmic scale."""

import math

WIDTH, HEIGHT = 800, 320
LEFT, RIGHT, TOP, BOTTOM = 70, 630, 40, 270
# Readers who are colour-blind can tell these apart.
COLOURS = ["#0072b2", "#009e73", "#e69f00", "#d55e00"]


def draw(title: str, curves: dict[str, list[tuple[float, float]]]) -> str:
    """A point has the seconds since the fault began, and a latency in ms. The scale begins at 1 ms."""
    seconds, latencies = zip(*(point for curve in curves.values() for point in curve))
    first: int = math.floor(min(seconds))
    last: int = math.ceil(max(seconds))
    decades = max(1, math.ceil(math.log10(max(latencies))))

    def x(at: float) -> int:
        return round(LEFT + (RIGHT - LEFT) * (at - first) / (last - first))

    def y(ms: float) -> int:
        return round(BOTTOM - (BOTTOM - TOP) * math.log10(max(ms, 1)) / decades)

    def text(left: float, top: float, words: object, anchor: str = "start") -> str:
        return f'<text x="{left}" y="{top}" text-anchor="{anchor}">{words}</text>'

    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {HEIGHT}" font-family="sans-serif" font-size="13">',
        f'<rect width="{WIDTH}" height="{HEIGHT}" fill="white"/>',
        f'<rect x="{x(0)}" y="{TOP}" width="{RIGHT - x(0)}" height="{BOTTOM - TOP}" fill="#f4f4f4"/>',
        text(LEFT, TOP - 18, title),
        text((LEFT + RIGHT) / 2, BOTTOM + 38, "seconds since the fault began", "middle"),
        *(text(x(at), BOTTOM + 18, at, "middle") for at in range(0, last + 1, 5)),
    ]
    for ms in (10**decade for decade in range(decades + 1)):
        parts += [f'<path d="M{LEFT} {y(ms)}H{RIGHT}" stroke="#ccc"/>', text(LEFT - 6, y(ms) + 4, f"{ms:,} ms", "end")]
    for row, ((name, curve), colour) in enumerate(zip(curves.items(), COLOURS, strict=True)):
        points, top = " ".join(f"{x(at)} {y(ms)}" for at, ms in curve), TOP + 10 + 22 * row
        parts += [f'<path d="M{points}M{RIGHT + 12} {top}h18" fill="none" stroke="{colour}" stroke-width="2"/>', text(RIGHT + 36, top + 4, name)]
    return "\n".join([*parts, "</svg>\n"])
