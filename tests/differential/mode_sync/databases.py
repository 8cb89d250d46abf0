"""Moves a history into a database of its own, which is then copied, renamed and dropped as the history goes on."""

import itertools
import random

from history import Step

MAINTENANCE_DATABASES = ("mydb", "postgres")


class Mover(random.Random):
    """It has its own random numbers, so that the rest of a seed's history is the same without it."""

    def __init__(self, seed, kills):
        super().__init__(f"databases {seed}")
        self.kills = kills
        self.names = (f"db{n}" for n in itertools.count(1))
        self.current = None
        self.others = []

    def statement(self, sql, **options):
        if self.kills and not options and self.random() < 0.4:
            options = {"kill": str(self.randint(1, 3)), "after_ms": str(int(2 ** self.uniform(1, 9)))}
        return Step("database", self.randint(1, 3), (sql,), {"database": self.choice(MAINTENANCE_DATABASES), **options})

    def create(self, name, template, **options):
        strategy = self.choice(("WAL_LOG", "FILE_COPY"))
        return self.statement(f"CREATE DATABASE {name} TEMPLATE {template} STRATEGY {strategy}", **options)

    def use(self, name):
        self.current = name
        return Step("use", options={"database": name})

    def begin(self):
        name = next(self.names)
        return [self.create(name, self.choice(("template0", "template1"))), self.use(name)]

    def change(self):
        old, new = self.current, next(self.names)
        kind = self.choice(("copy", "copy", "rename", "drop", "reuse", "fail"))
        if kind in ("drop", "reuse") and self.others:
            new = self.others.pop(0)
            yield self.statement(f"DROP DATABASE {new}" + self.choice(("", " WITH (FORCE)")))
        if kind in ("copy", "reuse"):
            self.others.append(old)
            yield from (self.create(new, old), self.use(new))
        elif kind == "rename":
            yield from (self.statement(f"ALTER DATABASE {old} RENAME TO {new}"), self.use(new))
        elif kind == "fail":
            yield self.statement(self.choice((f"CREATE DATABASE {old}", f"DROP DATABASE {new}",
                                              f"CREATE DATABASE {new} TEMPLATE {old} OWNER nobody",
                                              f"ALTER DATABASE {old} RENAME TO postgres")))

    def race(self):
        """Two clients create, rename and drop the databases in which a third one writes."""
        for client in ("6", "7"):
            for _ in range(4):
                one, other = self.sample(("side1", "side2"), 2)
                yield self.choice((self.create(one, "template0", client=client), self.create(one, other, client=client),
                                   self.statement(f"DROP DATABASE {one} WITH (FORCE)", client=client),
                                   self.statement(f"ALTER DATABASE {one} RENAME TO {other}", client=client)))
        for _ in range(20):
            yield Step("database", self.randint(1, 3),
                       ("CREATE TABLE IF NOT EXISTS public.visit (any_id serial PRIMARY KEY)",
                        *["INSERT INTO public.visit SELECT FROM pg_sleep(0.01)"] * 5),
                       {"database": self.choice(("side1", "side2")), "client": "8"})


def spread_over_databases(steps, seed, kills):
    mover = Mover(seed, kills)
    result = mover.begin()
    for step in steps:
        if step.action == "compare":
            result.append(mover.create("side1", "template0"))
        elif "client" not in step.options and mover.random() < 0.06:
            result += mover.change()
        result.append(step)
    if "client" in steps[-1].options:
        result += mover.race()
    return result
