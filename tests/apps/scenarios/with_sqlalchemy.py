"""SQLAlchemy's ORM and Core, with a pool that uses its connections in rotation."""

import sqlalchemy as sa
from sqlalchemy.dialects import postgresql
from sqlalchemy.orm import declarative_base, sessionmaker
from sqlalchemy.orm.exc import StaleDataError

from scenario import check, in_parallel, run_checks, wait_for_failover

engine = sa.create_engine("postgresql+psycopg2://", pool_size=4, pool_pre_ping=True, future=True)
Session = sessionmaker(engine)
Base = declarative_base()


class Account(Base):
    __tablename__ = "account"
    id = sa.Column(sa.Integer, primary_key=True)
    parent = sa.Column(sa.ForeignKey("account.id"))
    login = sa.Column(sa.Text, unique=True)
    mail = sa.Column(sa.Text, unique=True)
    visits = sa.Column(sa.Integer, default=0)
    options = sa.Column(postgresql.HSTORE)
    roles = sa.Column(postgresql.ARRAY(sa.Enum("reader", "admin", name="role")))
    version = sa.Column(sa.Integer, default=1)
    __mapper_args__ = {"version_id_col": version}


def add(**fields):
    with Session.begin() as session:
        session.add(Account(**fields))


def rows(statement):
    with engine.begin() as connection:
        return connection.execute(statement).all()


@check
def delete_earlier_rows():
    for connection in [engine.connect() for _ in range(4)]:
        connection.close()
    return len(rows(sa.delete(Account).returning(Account.id)))


@check
def order_of_keys():
    for n in range(9):
        add(login=str(n))
    return "".join(login for login, in rows(sa.select(Account.login).order_by(Account.id)))


@check
def hstore_and_enum_array():
    add(login="ann", options={"theme": "dark"}, roles=["reader"])
    return [rows(sa.select(Account.options, Account.roles).filter_by(login="ann")) for _ in range(4)]


@check
def upsert_with_two_unique_columns():
    # Concurrent first insertions can violate the other index on a stock server too.
    add(login="bob", mail="bob@example.org")
    upsert = postgresql.insert(Account).values(login="bob", mail="bob@example.org").on_conflict_do_update(
        index_elements=["login"], set_={"visits": Account.visits + 1}).returning(Account.visits)
    return sorted(sum(in_parallel(lambda _: [rows(upsert)[0].visits for _ in range(8)]), []))


@check
def optimistic_locking():
    add(login="eve")
    with Session() as first, Session() as second:
        copies = [session.query(Account).filter_by(login="eve").one() for session in (first, second)]
        copies[0].visits, copies[1].visits = 1, 2
        first.commit()
        try:
            second.commit()
        except StaleDataError:
            return "stale"


@check
def autoload():
    table = sa.Table("account", sa.MetaData(), autoload_with=engine)
    return table.columns.keys(), table.primary_key.columns.keys(), [key.target_fullname for key in table.foreign_keys]


def describe(inspector):
    return inspector.get_pk_constraint("account"), inspector.get_foreign_keys("account"), len(inspector.get_columns("account"))


@check
def reflection_on_one_connection():
    with engine.connect() as connection:
        return describe(sa.inspect(connection))


@check
def reflection_over_the_pool():
    return describe(sa.inspect(engine))


Base.metadata.create_all(engine)
run_checks()
wait_for_failover()
run_checks()
