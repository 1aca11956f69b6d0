"""Generates random statements: ordinary ones, which DuckDB also accepts, and hostile ones."""

import math
import random
from collections.abc import Callable

from dataset import Series

# The clocks of Berlin go back an hour on 2025-10-26, and these samples span the days around it.
START_MS = 1_761_264_000_000
ZONES = ["Asia/Kolkata", "Europe/Berlin", "America/St_Johns", "UTC"]
TABLES = ["ok", "total", "gaps"]
HUGE = [0, 1, 1000, 80_000, 10**6, 10**8, 2**31 - 1, 2**32, 10**12, 2**63 - 1]


def series() -> list[Series]:
    """The finite values are multiples of 1/4, so that sums do not depend on their order."""
    noise = random.Random(0)
    special = [0.0, 0.0, 0.0, math.nan, math.inf, -math.inf]

    def value() -> float:
        return noise.choice(special) if noise.random() < 0.12 else noise.randint(-40, 40) / 4

    found: list[Series] = []
    for table in TABLES:
        for host in range(4):
            labels = {"__name__": table, "instance": f"host-{host}", "job": ["api", "db"][host % 2], **({"zone": "eu"} if host % 3 else {})}
            found.append((labels, [(START_MS + step * 7_500_000, value()) for step in range(40) if noise.random() < 0.85]))
    return found


class Ordinary:
    """Statements whose rows are determined, up to their order and the rounding of sums."""

    def __init__(self, noise: random.Random) -> None:
        self.noise, self.pick = noise, noise.choice

    def statement(self) -> str:
        return self.pick([self.filtered, self.grouped, self.windowed, self.joined, self.binned, self.combined])()

    def number(self, columns: list[str], depth: int = 2) -> str:
        if depth == 0 or self.noise.random() < 0.3:
            return self.pick(columns)
        a, b = self.number(columns, depth - 1), self.pick([self.number(columns, depth - 1), self.pick(["0", "2", "-4"])])
        forms = [f"({a} + {b})", f"({a} - {b})", f"({a} * {b})", f"({a} / {b})", f"(-{a})", f"abs({a})", f"floor({a})", f"greatest({a}, {b})", f"least({a}, {b})"]
        return self.pick([*forms, f"nullif({a}, {b})", f"CASE WHEN {a} < {b} THEN {a} ELSE {b} END", f"CASE {a} WHEN {b} THEN 1 ELSE {a} END"])

    def condition(self, depth: int = 1) -> str:
        if depth > 0 and self.noise.random() < 0.4:
            return f"({self.condition(depth - 1)} {self.pick(['AND', 'OR', 'AND NOT'])} {self.condition(depth - 1)})"
        comparison = self.pick(["<", "<=", ">", ">=", "=", "<>"])
        on_labels = ["job = 'api'", "zone IS NULL", "zone <> 'us'", "instance LIKE '%-_'", "instance IN ('host-1', 'host-2')", "upper(job) = 'DB'"]
        on_times = [f"ts {comparison} '2025-10-2{self.noise.randint(4, 7)}T12:00:00Z'", "ts < '9999-12-31'"]
        on_values = [f"{self.number(['value'])} {comparison} {self.pick(['0', '0.5', 'value'])}", f"{self.number(['value'])} BETWEEN -1 AND 3", "NOT isnan(value)"]
        on_values.append(f"{self.number(['value'])} {self.pick(['IN', 'NOT IN'])} ({self.pick(['0, 1', '0, 0.5, 1, 2, -4', 'value, 0'])})")
        return self.pick(self.pick([on_labels, on_times, on_values]))

    def source(self) -> str:
        return f"{self.pick(TABLES)} WHERE {self.condition()}"

    def aggregate(self) -> str:
        return self.pick(["count(*)", f"{self.pick(['sum', 'avg', 'min', 'max', 'count'])}({self.number(['value'], self.pick([0, 1]))})"])

    def filtered(self) -> str:
        limit = self.pick([1, 7, 50, 10**8, 2**31 - 1])
        return f"SELECT ts, instance, {self.number(['value'])} AS x FROM {self.source()} ORDER BY x {self.pick(['ASC', 'DESC'])} NULLS LAST, ts, instance LIMIT {limit}"

    def grouped(self) -> str:
        key = self.pick(["job", "zone", "instance", self.number(["value"], 1)])
        other = self.pick([self.aggregate(), f"count(DISTINCT {self.number(['value'], 1)})"])
        having = self.pick(["", "HAVING sum(value) > 0", "HAVING avg(value) < 1", "HAVING max(value) / min(value) < 0"])
        return f"SELECT {key} AS k, {self.aggregate()} AS a, {other} AS b FROM {self.source()} GROUP BY 1 {having}"

    def windowed(self) -> str:
        near, far = sorted(self.noise.randint(0, 6) for _ in range(2))
        rows = [f"{far} PRECEDING AND CURRENT ROW", f"{far} PRECEDING AND {near} PRECEDING", f"{near} PRECEDING AND {far} FOLLOWING"]
        rows += [f"{near} FOLLOWING AND {far} FOLLOWING", "UNBOUNDED PRECEDING AND CURRENT ROW", "CURRENT ROW AND UNBOUNDED FOLLOWING"]
        frame = self.pick([*(f"ROWS BETWEEN {it}" for it in rows), f"RANGE BETWEEN INTERVAL '{far + 1} hours' PRECEDING AND CURRENT ROW"])
        call = self.pick([self.aggregate(), self.aggregate(), f"{self.pick(['stddev', 'var_pop'])}(CASE WHEN abs(value) < 99 THEN value END)"])
        return f"SELECT ts, instance, {call} OVER (PARTITION BY instance ORDER BY ts {frame}) FROM {self.source()}"

    def joined(self) -> str:
        names = "abcd"[: self.noise.randint(2, 4)]
        joins = "".join(f" {self.pick(['', '', 'LEFT', 'RIGHT', 'FULL'])} JOIN {self.pick(TABLES)} {name} USING (ts, instance)" for name in names[1:])
        ratio = self.number([f"{name}.value" for name in names])
        start, end = self.pick([("*", ""), (f"ts, instance, {ratio} AS x", ""), ("instance, count(*), max(ts)", "GROUP BY instance ORDER BY instance")])
        condition = self.pick(["true", f"{ratio} < 0.5", "instance <> 'host-1'"])
        return f"SELECT {start} FROM {self.pick(TABLES)} a{joins} WHERE {condition} {end}"

    def binned(self) -> str:
        local = f"ts AT TIME ZONE '{self.pick(ZONES)}'"
        width = self.pick(["1 day", "6 hours", "2 hours", "1 hour"])
        times = [f"date_bin(INTERVAL '{width}', {local})", f"date_trunc('day', {local})", f"date_trunc('day', CAST({local} AS TIMESTAMP))"]
        key = self.pick([*times, f"CAST({local} AS DATE)", f"extract(hour FROM {local})", f"date_bin(INTERVAL '{width}', ts)"])
        return f"SELECT min(ts), max(ts), {self.aggregate()} AS a FROM {self.source()} GROUP BY {key}"

    def combined(self) -> str:
        a, b = (f"SELECT {self.number(['value'], 1)} AS x FROM {self.source()}" for _ in range(2))
        return self.pick([f"{a} {self.pick(['UNION', 'UNION ALL', 'INTERSECT', 'EXCEPT'])} {b}", f"SELECT x FROM ({a}) t WHERE x IN ({b})"])


def hostile(noise: random.Random) -> str:
    """Returns a statement that may take any time or memory. The table `big` has 20,000 rows."""
    pick, huge, depth = noise.choice, noise.choice(HUGE), noise.choice([3, 14, 20, 30, 31, 200, 3000])

    def nested(outer: str, inner: str) -> str:
        start, end = outer.split("@")
        return start * depth + inner + end * depth

    def chained(step: str) -> str:
        steps = "".join(f", t{at + 1} AS ({step.replace('@', f't{at}')})" for at in range(depth))
        return f"WITH t0 AS (SELECT value AS x, job AS s FROM big){steps} SELECT * FROM t{depth} WHERE x > 0"

    def mutated() -> str:
        words = Ordinary(noise).statement().split()
        for _ in range(noise.randint(1, 3)):
            words[noise.randrange(len(words))] = pick([*words, str(huge), "NULL", "''", "(", "*"])
        return " ".join(words)

    text = pick([f"repeat(job, {huge})", f"lpad(job, {huge})", f"rpad('', {huge}, instance)", f"'{'x' * min(huge, 70_000)}'", nested("replace(@, '', 'aaaa')", "job")])
    pattern = pick(["(a*)*b", r"\w{1,900}", f"(.{{{min(huge, 1000)}}}){{{depth}}}", r"(?i)\pL{500}", "(" * depth + "a" + ")" * depth, "|".join(map(str, range(depth))), "%_" * depth])
    function = pick(["median(value)", "count(DISTINCT value)", "string_agg(instance, job)", "sum(value)", f"nth_value(job, {huge})", f"lag(job, {huge})", f"ntile({huge})"])
    forms: list[Callable[[], str]] = [
        lambda: f"SELECT DISTINCT value FROM big ORDER BY value LIMIT {huge} OFFSET {pick(HUGE)}",
        lambda: f"SELECT instance, max(ts) FROM big WHERE value > 0 GROUP BY instance ORDER BY 2 DESC LIMIT {huge}",
        lambda: "SELECT " + nested(pick(["(SELECT @)", "EXISTS (SELECT 1 WHERE @)", "coalesce(@, true)", "CAST(@ AS TEXT)", "NOT @", "(@) IN (true, false)"]), "true"),
        lambda: nested(pick(["SELECT * FROM (@) t", "SELECT value + value AS value FROM (@) t", "SELECT 1 UNION ALL @"]), "SELECT value FROM big"),
        lambda: chained(pick(["SELECT * FROM @ UNION ALL SELECT * FROM @", "SELECT x + x AS x, s || s AS s FROM @", "SELECT a.* FROM @ a, @ b"])),
        lambda: f"SELECT {', '.join(f'{text} AS c{at}' for at in range(pick([1, 1, 200])))} FROM big",
        lambda: f"SELECT (SELECT max({text}) FROM big) FROM big",
        lambda: f"SELECT CAST({text} AS INT), levenshtein({text}, {text}) AS d FROM ok",
        lambda: f"SELECT count(*) FROM big WHERE instance {pick(['~', '~*', 'LIKE', 'ILIKE', 'SIMILAR TO'])} '{pattern}'",
        lambda: f"SELECT count(*) FROM big WHERE regexp_like(job, '{pattern}' || value)",
        lambda: f"SELECT {function} OVER (ORDER BY ts ROWS BETWEEN {huge} PRECEDING AND UNBOUNDED FOLLOWING) FROM big",
        lambda: f"SELECT {pick(['*', 'count(*)', 'median(a.value)'])} FROM big a, big b, ok c WHERE a.value + b.value {pick('<>')} c.value {pick(['', 'ORDER BY 1'])}",
        lambda: f"SELECT approx_percentile_cont(value, 0.5, {huge}) FROM big GROUP BY CUBE (job{''.join(f', value + {at}' for at in range(min(depth, 40)))})",
        lambda: f"SELECT date_bin('1 millisecond', ts), instance, count(*) FROM ({' UNION ALL '.join(['SELECT * FROM big'] * min(depth, 200))}) t GROUP BY 1, 2",
        lambda: f"SELECT * FROM promql({pick([repr(f'big{{instance=~`{pattern}`}}'), f'''repeat('1+', {huge}) || '1' ''', repr('big')])}, now() - INTERVAL '1 hour', now(), {pick([1, 60])})",
        *[mutated] * 10,
    ]
    return pick(forms)()
