"""Measures this machine, and writes the figures of the manual and the README. `make figures FIGURES=ACTION` runs it.

    measure   measures for about 15 minutes, stores the results, and writes the pages
    render    writes the pages from the stored results
    again     measures, and shows which figures lie outside the stored ranges; it changes no page
    trial     only checks that all parts work; it writes its pages into build/figures

A run keeps its results in build/figures as they come. If a part fails, --resume measures only what is missing.
"""

import argparse
import json
import sys
from collections.abc import Sequence
from pathlib import Path

from raftbook.extras.local_cluster.local_cluster import PROJECT_FOLDER
from tools.figures import measuring
from tools.figures.pages import PAGES, RESULTS, Results, compared, filled


def main(arguments: Sequence[str], root: Path = PROJECT_FOLDER) -> None:
    parser = argparse.ArgumentParser("figures", description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("action", nargs="?", default="measure", choices=("measure", "render", "again", "trial"))
    parser.add_argument("--resume", action="store_true", help="continue the last run of this action")
    parser.add_argument("--data-dir", type=Path, default=Path("/var/tmp"), help="where nodes keep their files")  # noqa: S108
    given = parser.parse_args(arguments)
    if not given.data_dir.is_dir():
        parser.error(f"--data-dir {given.data_dir} is not a folder")
    kept = root / "build" / "figures" / f"{given.action}.json"
    results = _read(root / RESULTS) if given.action == "render" else _run(given, kept, root)
    if given.action == "again":
        sys.stdout.write(compared(_read(root / RESULTS), results) + "\n")
    if missing := [name for name in measuring.PARTS if name not in results["parts"]]:
        sys.exit(
            f"No page was written, since these parts have no results: {', '.join(missing)}. The others are kept.\n"
            f'To measure only these, run: make figures FIGURES="{given.action} --resume"'
        )
    if given.action != "again":
        _write(results, root, trial_folder=kept.parent if given.action == "trial" else None)


def _read(file: Path) -> Results:
    if not file.is_file():
        sys.exit(f"{file} is missing; measure first, without --resume")
    results: Results = json.loads(file.read_text(encoding="utf-8"))
    return results


def _run(given: argparse.Namespace, kept: Path, root: Path) -> Results:
    is_trial, data_dir = given.action == "trial", given.data_dir.resolve()
    problems = measuring.missing_programs()
    if not is_trial:
        problems += measuring.build_problems(root) + measuring.other_problems(data_dir)
    if problems:
        sys.exit("\n".join(["Nothing was measured:", *(f"- {problem}" for problem in problems)]))
    results = _read(kept) if given.resume else measuring.new_results(data_dir, is_trial=is_trial)
    if measuring.has_changed_since(results["commit"]):
        sys.exit(f"raftbook has changed since the run of commit {results['commit']}; measure without --resume")
    measuring.measure(results, kept, data_dir)
    return results


def _write(results: Results, root: Path, trial_folder: Path | None) -> None:
    if trial_folder is None and (results["is_trial"] or results["machine"]["engine"] != "compiled"):
        sys.exit("These results are of a trial or of an interpreted build; run `make compiled` and `make figures`")
    texts = {name: filled((root / name).read_text(encoding="utf-8"), results) for name in PAGES}
    for name, text in {**texts, RESULTS: measuring.as_text(results)}.items():
        file = trial_folder / Path(name).name if trial_folder else root / name
        file.write_text(text, encoding="utf-8")
        measuring.tell(f"wrote {file}")


if __name__ == "__main__":
    main(sys.argv[1:])
