from django.contrib.auth.models import User
from django.db import IntegrityError, transaction
from django.test import TestCase, TransactionTestCase

from .models import Book


class RolledBack(TestCase):
    fixtures = ["books.json"]

    def test_sequence_continues_after_the_fixture(self):
        self.assertGreater(Book.objects.create(title="Kim").pk, 7)

    def test_upsert(self):
        Book.objects.bulk_create([Book(title="Emma", copies=5)], update_conflicts=True, unique_fields=["title"], update_fields=["copies"])
        self.assertEqual(Book.objects.get().copies, 5)

    def test_check_constraint(self):
        with self.assertRaises(IntegrityError), transaction.atomic():
            Book.objects.update(copies=-1)


class Truncated(TransactionTestCase):
    reset_sequences = True

    def setUp(self):
        self.book = Book.objects.create(title="Kim")
        self.assertEqual(self.book.pk, 1)

    def test_foreign_key_is_checked_at_commit(self):
        with self.assertRaises(IntegrityError), transaction.atomic():
            self.book.readers.add(99)

    def test_cascade(self):
        self.book.readers.add(User.objects.create(username="ada"))
        self.assertEqual(self.book.delete()[0], 2)
