"""Charts: their axes, the shared cursor, zooming, and the way from a spike to its logs and traces."""

import json
import re
import time
from datetime import datetime
from urllib.parse import parse_qs, urlencode, urlsplit

from console_rig import Tab, World
from rig import ask, check, wait_until

SERVICE = "ch-spiky"
PAGE = f"/ui/services/{SERVICE}?since=1h"
VIEWS = {PAGE: "p99"}
SPIKE_AGE_S = 1800
MOMENT_LINKS = "[...document.querySelectorAll('.moment a')].map(link => link.search)"
DRAW = """(options => Promise.all([import('/ui/lib/dom.js'), import('/ui/lib/format.js'), import('/ui/lib/plot.js')]).then(([{ render }, formats, { plot }]) => {
  const box = document.createElement('div');
  render(box, plot()({ label: 'test', start: 1000, end: 5000, step: 1000, gap: 1500, ...options, format: formats[options.format] }));
  const texts = selector => [...box.querySelectorAll(selector)].map(one => one.textContent);
  return { ticks: texts('.values span'), legend: texts('.legend li').slice(1), notes: texts('figure > p'),
    limits: box.querySelectorAll('.area .limit').length, lines: [...box.querySelectorAll('.area .line')].map(one => one.getAttribute('d')) };
}))"""


def seed(world: World) -> None:
    """An hour of one request per second, with a minute of errors in the middle."""
    now = int(time.time())
    world.spike_s = now - SPIKE_AGE_S
    times = range(now - 3600, now, 15)
    labels = {"job": "flotilla", "instance": "n1", "service": SERVICE}
    errors = [(at, 20 * min(max(at - world.spike_s, 0), 60)) for at in times]
    total = [(at, at - times[0]) for at in times]
    world.write_metrics([({"__name__": "flotilla_gateway_service_requests_total", **labels, "class": "2xx"}, total),
                         ({"__name__": "flotilla_gateway_service_requests_total", **labels, "class": "5xx"}, errors),
                         *(({"__name__": "flotilla_gateway_service_duration_us_bucket", **labels, "le": bound}, total) for bound in ("4000", "+Inf"))])
    world.push({"service_name": SERVICE}, [[str((world.spike_s - 600) * 10**9), "long before"], [str((world.spike_s + 30) * 10**9), "the pool is exhausted"],
                                           [str((world.spike_s + 600) * 10**9), "long after"]])


def drawn(tab: Tab, values: list[list], **options: object) -> dict:
    """What a chart shows of series that have one value per second."""
    series = [{"name": f"s{i}", "points": [[1000 * n, value] for n, value in enumerate(one, 1)]} for i, one in enumerate(values)]
    return tab.js(f"{DRAW}({json.dumps({'series': series, **options})})")


def open_charts(tab: Tab) -> None:
    """Waits for the whole page, because a part that arrives late would move the charts away from the pointer."""
    tab.open(PAGE)
    tab.see("p99", "errors")
    tab.until("the page has loaded", lambda: not tab.js("!!document.querySelector('.loading')"))


def mouse(tab: Tab, kind: str, at_s: float) -> None:
    """A mouse event in the first chart, which shows the last hour, at a time."""
    box = tab.js("(area => (area.scrollIntoView({ block: 'center' }), area.getBoundingClientRect().toJSON()))(document.querySelector('.plot .area'))")
    x = box["right"] - box["width"] * (time.time() - at_s) / 3600
    tab.call("Input.dispatchMouseEvent", type=kind, button="none" if kind == "mouseMoved" else "left", clickCount=1, x=x, y=box["top"] + box["height"] / 2)


def range_in_url(tab: Tab) -> tuple[float, float]:
    query = parse_qs(urlsplit(tab.url()).query)
    end = datetime.fromisoformat(query["until"][0]).timestamp()
    since = query["since"][0]
    return end - int(since[:-1]) * {"s": 1, "m": 60, "h": 3600}[since[-1]], end


def ticks_are_round_in_their_unit(world: World, tab: Tab) -> None:
    tab.open("/ui/nothing")
    for values, unit, ticks in (([0, 900e6], "bytes", ["1 GiB", "768 MiB", "512 MiB", "256 MiB", "0 B"]), ([1, 2], "count", ["2", "1", "0"]),
                                ([0, 170_000], "duration", ["3 min", "2 min", "60 s", "0 ms"]), ([-0.3, 0.25], "number", ["0.4", "0.2", "0", "-0.2", "-0.4"]),
                                ([0, 0], "number", ["1", "0"])):
        check((got := drawn(tab, [values], format=unit)["ticks"]) == ticks, f"{values} as {unit}: {got}")


def time_ticks_stay_at_midnight_when_daylight_saving_time_ends(world: World, tab: Tab) -> None:
    tab.open("/ui/nothing")
    tab.call("Emulation.setTimezoneOverride", timezoneId="Europe/Berlin")
    try:
        ticks = tab.js("import('/ui/lib/plot_axes.js').then(({ timeTicks }) => timeTicks(Date.parse('2026-10-23T06:00Z'), Date.parse('2026-10-27T06:00Z'))"
                       ".map(([time, label]) => `${label} ${new Date(time).getHours()}`))")
    finally:
        tab.call("Emulation.setTimezoneOverride", timezoneId="")
    check(ticks == ["10-24 0", "10-25 0", "10-26 0", "10-27 0"], ticks)


def gaps_stacks_limits_and_omitted_series_are_shown(world: World, tab: Tab) -> None:
    tab.open("/ui/nothing")
    check((got := drawn(tab, [[1, 1, None, 1, 1]])["lines"][0]).count("M") == 2, f"a line crosses a gap: {got}")
    check((got := drawn(tab, [[3, 3], [5, 5]], kind="stack"))["ticks"][0] == "8" and got["legend"] == ["s03", "s15"], got)
    check((got := drawn(tab, [[3, 3]], limits=[{"value": 8, "label": "limit "}]))["ticks"][0] == "8" and got["limits"] == 1, got)
    check((got := drawn(tab, [[3, 3]], limits=[{"value": 800, "label": "limit "}]))["ticks"][0] == "3" and got["legend"][1] == "limit 800", got)
    check((got := drawn(tab, [[1, float("inf")]])["legend"]) == ["s0∞"], got)
    many = drawn(tab, [[n, n] for n in range(30)])
    check(many["legend"][0] == "s66" and many["notes"] == ["Showing the 24 highest of 30 series."], many)


def percentiles_equal_those_of_promql(world: World, tab: Tab) -> None:
    now = time.time()
    cases = {"spread": (10, 30, 99, 100), "slow": (0, 0, 1, 100), "fast": (100, 100, 100, 100), "idle": (0, 0, 0, 0)}
    world.write_metrics([({"__name__": "ch_bucket", "case": name, "le": bound}, [(now - 30, count)])
                         for name, counts in cases.items() for bound, count in zip(("500", "2000", "10000", "+Inf"), counts)])
    tab.open("/ui/nothing")
    compare = """Promise.all([import('/ui/lib/charts.js'), import('/ui/lib/metrics.js')]).then(([{ percentiles }, { queryInstant, seriesOf }]) => {
      const line = percentiles([%d], () => 'ch_bucket{case="%s"}');
      const textOf = async (query, read) => read((await queryInstant(query, 0)).data)[0]?.points[0][1].toFixed(9);
      return Promise.all([textOf(line.query(), line.read), textOf(line.explore(), seriesOf)]);
    })"""
    for name in cases:
        for rank in (50, 99):
            ours, theirs = tab.until("the buckets", lambda: all(pair := tab.js(compare % (rank, name))) and pair)
            check(ours == theirs, f"p{rank} of {name}: {ours} instead of {theirs}")


def a_spike_leads_to_its_logs_and_traces(world: World, tab: Tab) -> None:
    open_charts(tab)
    mouse(tab, "mouseMoved", world.spike_s + 60)
    tab.until("both charts have the cursor", lambda: tab.js("document.querySelectorAll('.plot .cursor').length") == 2)
    for kind in ("mousePressed", "mouseReleased"):
        mouse(tab, kind, world.spike_s + 60)
    tab.see("Traces at this time")
    logs, traces, failed = tab.js(MOMENT_LINKS)
    check(logs == traces and f"service={SERVICE}" in traces and failed == f"{traces}&errors=true", (logs, traces, failed))
    tab.click("Logs at this time")
    tab.see("the pool is exhausted")
    check("long before" not in tab.text() and "long after" not in tab.text(), tab.url())


def a_tap_leads_to_slow_traces_until_the_range_changes(world: World, tab: Tab) -> None:
    open_charts(tab)
    box = tab.js("(area => (area.scrollIntoView({ block: 'center' }), area.getBoundingClientRect().toJSON()))(document.querySelector('[aria-label=Latency].area'))")
    x = box["right"] - box["width"] * (time.time() - world.spike_s) / 3600
    for kind, offsets in (("touchStart", [0]), ("touchMove", [20]), ("touchEnd", [])):  # a finger slips a little
        tab.call("Input.dispatchTouchEvent", type=kind, touchPoints=[{"x": x + offset, "y": box["top"] + 50} for offset in offsets])
    tab.see("Traces slower than 1 ms")
    check(tab.js(MOMENT_LINKS)[2].endswith("&min_duration=1ms"), tab.js(MOMENT_LINKS))
    tab.js("document.querySelector('[aria-label=Latency].area').focus()")
    tab.until("the cursor", lambda: tab.press("Home") or tab.js("!!document.querySelector('.plot .cursor')"))
    tab.js("[...document.querySelectorAll('.range button')].at(-1).click()")
    tab.until("no cursor and no selection", lambda: not tab.js("!!document.querySelector('.plot :is(.cursor, .moment)')"))


def a_chart_does_not_keep_another_range_if_its_query_fails(world: World, tab: Tab) -> None:
    tab.open(f"{PAGE}&until=2999-01-01T00:00:00Z")  # an end in the future counts as now
    tab.see("p99", "errors")
    tab.js("""const send = fetch;
      const failure = new Promise(done => { globalThis.fail = done; }).then(() => Promise.reject(new TypeError('offline')));
      globalThis.fetch = (url, options) => (url.includes('query_range') ? failure : send(url, options)); 0""")
    tab.click("Zoom out")
    tab.until("the charts are dimmed", lambda: tab.js("!!document.querySelector('.plot.loading')"))
    tab.js("fail()")
    tab.until("the charts are gone", lambda: not tab.js("!!document.querySelector('.charts .plot')"))


def dragging_zooms_and_back_undoes_it(world: World, tab: Tab) -> None:
    open_charts(tab)
    for kind, offset_s in (("mousePressed", 300), ("mouseMoved", -300), ("mouseReleased", -300)):
        mouse(tab, kind, world.spike_s + offset_s)
    tab.until("the range is in the URL", lambda: "until=" in tab.url())
    start, end = range_in_url(tab)
    check(start < world.spike_s < end and 540 < end - start < 660, tab.url())
    tab.click("Zoom out")
    tab.until("the range is twice as long", lambda: range_in_url(tab) != (start, end))
    check(abs(range_in_url(tab)[0] - (start - (end - start) / 2)) <= 1, tab.url())
    tab.js("history.go(-2)")
    tab.until("the first range is back", lambda: tab.url() == PAGE)


def rates_get_a_longer_window_if_nodes_scrape_rarely(world: World, tab: Tab) -> None:
    tab.open("/ui/nothing")
    tab.js("""const send = fetch;
      const samples = { data: { result: [{ values: [[0, '1'], [120.2, '1'], [239.9, '1'], [900, '1']] }] } };
      globalThis.fetch = (url, options) => (url.includes('flotilla_node_info') ? Response.json(samples) : send(url, options)); 0""")
    tab.until("four scrapes", lambda: tab.js("import('/ui/lib/metrics.js').then(({ rateWindowOf }) => rateWindowOf({ step: 15_000 }))") == 480_000)


def a_new_service_is_measured_over_the_time_that_has_data(world: World, tab: Tab) -> None:
    now = int(time.time())
    labels = {"job": "flotilla", "instance": "n1"}
    # The samples continue into the future, so that the series has not ended when a slow browser shows it.
    samples = [(now - 80 + age, 3 * age) for age in range(9, 200, 15)]
    world.write_metrics([({"__name__": "flotilla_gateway_service_requests_total", **labels, "service": "ch-new", "class": "2xx"}, samples),
                         ({"__name__": "traces_service_graph_request_total", **labels, "client": "user", "server": "ch-new"}, samples)])
    check(ask(world.node.http, "PUT", "/v1/agent/service/register", json.dumps({"Name": "ch-new", "Port": 99})).status == 200, "registering")
    edges = wait_until("the edge", lambda: ask(world.node.http, "GET", "/v1/flotilla/service-map?service=ch-new&since=1h").json()["edges"])
    check([round(edge["rate"], 2) for edge in edges] == [3], edges)
    width = "(line => line && line.getBBox().width / 1000)(document.querySelector('.plot .area .line'))"
    tab.open("/ui/services/ch-new")
    tab.until("the rate is 3", lambda: re.search(r"Requests per second\s+3\s", tab.js("document.querySelector('main').innerText")))
    tab.until("the data fills the chart", lambda: (tab.js(width) or 0) > 0.6)
    query = tab.js("import('/ui/lib/figures.js').then(({ chartRate }) => chartRate('flotilla_gateway_service_requests_total{service=\"ch-new\"}', '60s'))")
    target = "/prometheus/api/v1/query_range?" + urlencode({"query": query, "start": now - 80, "end": now, "step": 5})
    [line] = ask(world.node.http, "GET", target).json()["data"]["result"]
    check({round(float(value), 2) for _, value in line["values"]} == {3}, line)
    tab.open("/ui/services/ch-new?since=1h")
    tab.until("a chosen range is kept", lambda: 0 < (tab.js(width) or 0) < 0.1)


def dashboards_measure_a_new_process_over_the_time_that_has_data(world: World, tab: Tab) -> None:
    now = int(time.time())
    labels = {"job": "ch-young", "instance": "a"}
    samples = [(now - 80 + age, age / 4) for age in range(9, 80, 15)]
    world.write_metrics([({"__name__": "process_cpu_seconds_total", **labels}, samples)])
    tab.open("/ui/nothing")
    read = """Promise.all(['pages/dashboards_built_in', 'pages/dashboards_query', 'lib/range'].map(name => import(`/ui/${name}.js`)))
      .then(async ([{ BUILT_IN }, { evaluate }, { finerRange }]) => {
        const panel = BUILT_IN.at(-1).content.panels.find(one => one.title === 'CPU cores');
        const queries = panel.queries.map(({ query }) => ({ query: query.replaceAll('$job', 'ch-young').replaceAll('$instance', 'a') }));
        const day = { since: '24h', span: 86_400_000, until: NOW };
        const finer = finerRange(day, await evaluate({ ...panel, queries }, {}, day));
        return finer && (await evaluate({ ...panel, queries }, {}, finer)).series[0].points.map(([, value]) => value);
      })""".replace("NOW", str(now * 1000))
    values = tab.until("the rates", lambda: tab.js(read))
    check(len(values) > 2 and {round(value, 3) for value in values} == {0.25}, values)


CASES = [percentiles_equal_those_of_promql, a_new_service_is_measured_over_the_time_that_has_data,
         dashboards_measure_a_new_process_over_the_time_that_has_data,
         ticks_are_round_in_their_unit, time_ticks_stay_at_midnight_when_daylight_saving_time_ends, gaps_stacks_limits_and_omitted_series_are_shown,
         a_spike_leads_to_its_logs_and_traces, a_tap_leads_to_slow_traces_until_the_range_changes, a_chart_does_not_keep_another_range_if_its_query_fails,
         dragging_zooms_and_back_undoes_it, rates_get_a_longer_window_if_nodes_scrape_rarely]
