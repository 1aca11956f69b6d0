"""`make upstream` notices what a new release of Prometheus or Alertmanager adds, and the manual follows the list of differences."""

import json
import os
import subprocess
import sys
from pathlib import Path

TESTS = Path(__file__).parent.parent

# In each file, Pharos has the first names and lacks those with `planted`.
TREES = {
    "prometheus/docs/command-line/prometheus.md": """
| <code class="text-nowrap">--query.timeout</code> | Text |
| <code class="text-nowrap">--planted.flag</code> | Text |
""",
    "prometheus/cmd/prometheus/main.go": """
a.Flag("agent", "Text")
serverOnlyFlag(a, "planted.hidden", "Text")
func (c *flagConfig) setFeatureListOptions() {
    case "st-storage", "planted-feature":
}
""",
    "prometheus/cmd/prometheus/testdata/features.json": json.dumps(
        {"promql_functions": {"rate": True, "info": False, "planted": False}, "templating_functions": {"humanize": True, "planted": True}}
    ),
    "prometheus/docs/configuration/configuration.md": """
```yaml
scrape_configs:
  [ - <scrape_config> ... ]
```
### `<scrape_config>`
```yaml
# comment: <string>
job_name: <string>
[ planted_section:
  [ child: <int> ] ]
[ <http_config> ]
```
### `<http_config>`
```yaml
http_headers:
  [ <string>:
    [ values: [<string>, ...] ]
    [ planted: <boolean> | default = false ] ]
```
""",
    "prometheus/web/api/v1/api.go": 'r.Get("/label/:name/values", f)\nr.Get("/planted", f)\nr.Del("/labels", planted)',
    "prometheus/web/web.go": 'var newUIReactRouterPaths = []string{"/targets"}\nrouter.Post("/-/quit", f)',
    "alertmanager/cmd/alertmanager/main.go": 'kingpin.Flag("data.retention", "Text")\nkingpin.Flag("planted.flag", "Text")',
    "alertmanager/featurecontrol/featurecontrol.go": '\tFeatureClassic = "classic-mode"\n\tFeaturePlanted = "planted-feature"',
    "alertmanager/docs/configuration.md": """
```yaml
route: <route>
```
### `<route>`
```yaml
[ receiver: <string> ]
[ planted: <string> ]
routes:
  [ - <route> ... ]
```
""",
    "alertmanager/template/template.go": 'var DefaultFuncs = FuncMap{\n\t"join": f,\n\t"planted": f,\n}',
    "alertmanager/httpserver/httpserver.go": 'r.Get("/-/ready", f)',
    "alertmanager/ui/web.go": 'r.Get("/planted/", f)',
    "alertmanager/api/v2/openapi.yaml": "paths:\n  /silence/{id}:\n    get:\n    delete:\n  /planted:\n    post:\n",
}

ACCEPTED = """
[Gaps]
columns = ["Missing", "Reason"]

[[Gaps.rows]]
cells = ["Agent mode", "A node stores samples."]
names = ["prometheus flag --agent", "prometheus capability templating_functions", "prometheus function rate"]
"""


def run_tool(script: str, *arguments: object) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-B", str(TESTS / "upstream" / script), *map(str, arguments)]
    return subprocess.run(command, env=os.environ | {"PYTHONPATH": str(TESTS / "compat")}, capture_output=True, text=True)


def test_planted_names_and_needless_entries_are_reported(pharos: str, tmp_path: Path) -> None:
    for name, text in (TREES | {"accepted.toml": ACCEPTED}).items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    arguments = [pharos, tmp_path / "prometheus", tmp_path / "alertmanager", "--accepted", tmp_path / "accepted.toml"]

    done = run_tool("compare_upstream.py", *arguments)
    assert done.returncode == 1
    assert done.stdout.splitlines()[:-1] == [
        "not listed: alertmanager feature flag planted-feature",
        "not listed: alertmanager flag --planted.flag",
        "not listed: alertmanager key route.planted",
        "not listed: alertmanager route GET /planted/",
        "not listed: alertmanager route POST /api/v2/planted",
        "not listed: alertmanager template function planted",
        "not listed: prometheus feature flag planted-feature",
        "not listed: prometheus flag --planted.flag",
        "not listed: prometheus flag --planted.hidden",
        "not listed: prometheus function planted",
        "not listed: prometheus key scrape_configs.http_headers.NAME.planted",
        "not listed: prometheus key scrape_configs.planted_section",
        "not listed: prometheus route DELETE /api/v1/labels",
        "not listed: prometheus route GET /api/v1/planted",
        "not listed: prometheus template function planted",
        "no longer differs: prometheus function rate",
    ], done.stderr

    # A file that upstream has rewritten must not pass as one without differences.
    (tmp_path / "prometheus/web/api/v1/api.go").write_text("")
    done = run_tool("compare_upstream.py", *arguments)
    assert done.returncode == 1 and "api.go has no match" in done.stderr


def test_an_outdated_table_fails_the_check_until_it_is_written(tmp_path: Path) -> None:
    page = tmp_path / "page.md"
    page.write_text("## Gaps\n\nBefore.\n\n| Old |\n|---|\n\nAfter.\n")
    (tmp_path / "accepted.toml").write_text(ACCEPTED)
    arguments = ["accepted_differences.py", f"--accepted={tmp_path / 'accepted.toml'}", f"--page={page}"]

    done = run_tool(*arguments)
    assert done.returncode == 1 and "make reference" in done.stderr

    assert run_tool(*arguments, "--write").returncode == 0
    assert page.read_text() == "## Gaps\n\nBefore.\n\n| Missing | Reason |\n|---|---|\n| Agent mode | A node stores samples. |\n\nAfter.\n"
    assert run_tool(*arguments).returncode == 0
