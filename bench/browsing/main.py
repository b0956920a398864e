"""The benchmarks of live pages. They need Linux.

`deployment` starts the servers and the Django application in `tracker`. `visitors` opens its pages,
each a `page`, and writes to their rows. The other modules take the figures.
`PYTHONPATH` must include `tests/support`.
"""

import asyncio
import gc
import resource
from argparse import ArgumentParser
from pathlib import Path

import costs
import databases
import delays
import first_views
import memory
import refetches
from run import Run


async def browsing(run: Run) -> None:
    await costs.views(run)
    await first_views.measure(run)
    await delays.measure(run)
    await costs.idle_pages(run)


PARTS = {
    "browsing": browsing,
    "first-views": first_views.measure,
    "memory": memory.measure,
    "mysql": databases.measure,
    "refetches": refetches.measure,
}


def main() -> None:
    parser = ArgumentParser(description=__doc__)
    parser.add_argument("part", choices=PARTS)
    parser.add_argument("binary", type=Path)
    parser.add_argument("--baseline", type=Path)
    parser.add_argument("--quick", action="store_true")
    arguments = parser.parse_args()
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    # A collection among thousands of pages would count as their delay.
    gc.set_threshold(100_000)
    asyncio.run(PARTS[arguments.part](Run(arguments.binary, arguments.baseline, arguments.quick)))


if __name__ == "__main__":
    main()
