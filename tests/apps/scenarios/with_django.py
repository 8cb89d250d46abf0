"""Django with its default of one connection for each request."""

import threading
import time

import django
from django.conf import settings
from django.contrib.postgres.constraints import ExclusionConstraint
from django.contrib.postgres.fields import HStoreField, IntegerRangeField
from django.core.management import call_command
from django.db import IntegrityError, connection, models, transaction

from scenario import check, in_parallel, run_checks, wait_for_failover

settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", "NAME": "django"}}, SECRET_KEY="test",
                   INSTALLED_APPS=[f"django.contrib.{app}" for app in ("contenttypes", "auth", "sessions", "postgres")])
django.setup()


class Product(models.Model):
    name = models.TextField(unique=True)
    stock = models.IntegerField(default=0)
    attributes = HStoreField(default=dict)

    class Meta:
        app_label = "shop"


class Booking(models.Model):
    nights = IntegerRangeField(null=True)
    seat = models.IntegerField(null=True)

    class Meta:
        app_label = "shop"
        constraints = [ExclusionConstraint(name="no_overlap", expressions=[("nights", "&&")]),
                       models.UniqueConstraint(name="one_seat", fields=["seat"], deferrable=models.Deferrable.DEFERRED)]


def request(view):
    def serve(*arguments):
        try:
            return view(*arguments)
        finally:
            connection.close()
    return serve


@check
def delete_earlier_rows():
    return [model.objects.all().delete()[0] for model in (Product, Booking)]


@check
def hstore():
    Product.objects.create(name="shirt", attributes={"color": "red"})
    return [request(lambda: Product.objects.get(name="shirt").attributes)() for _ in range(4)]


@check
def last_is_the_latest():
    @request
    def create(n):
        Product.objects.create(name=str(n))
        return Product.objects.last().name
    return [create(n) for n in range(9)]


@check
def session_is_found_by_the_next_request():
    from django.contrib.sessions.backends.db import SessionStore

    @request
    def visit(key):
        session = SessionStore(key)
        session["visits"] = session.get("visits", 0) + 1
        session.save()
        return session.session_key
    key = None
    for _ in range(6):
        key = visit(key)
    return SessionStore(key)["visits"]


@check
def select_for_update():
    @request
    def restock(_):
        for _ in range(10):
            with transaction.atomic():
                product = Product.objects.select_for_update().get(name="shoe")
                product.stock += 1
                product.save(update_fields=["stock"])
    Product.objects.create(name="shoe")
    in_parallel(restock)
    return Product.objects.get(name="shoe").stock


@check
def get_or_create():
    return sum(in_parallel(request(lambda _: sum(Product.objects.get_or_create(name=f"tag {n}")[1] for n in range(10)))))


def book_twice(**fields):
    """The second request arrives while the first one's transaction is open."""
    @request
    def book(n):
        try:
            with transaction.atomic():
                if n == 1:
                    first_inserted.wait(60)
                Booking.objects.create(**fields)
                if n == 0:
                    connection.check_constraints()
                    first_inserted.set()
                    time.sleep(0.5)
            return "booked"
        except IntegrityError as error:
            return error.__cause__.pgcode
    first_inserted = threading.Event()
    return in_parallel(book, 2)


@check
def exclusion_constraint():
    return book_twice(nights=(1, 5))


@check
def deferred_unique_constraint():
    return book_twice(seat=1)


call_command("migrate")
with connection.schema_editor() as editor:
    editor.create_model(Product)
    editor.create_model(Booking)
run_checks()
wait_for_failover()
connection.close()
run_checks()
