"""../../with_manage.py edits its copy of this file, for a second migration."""

from django.contrib.postgres.indexes import GinIndex
from django.db import models


class Book(models.Model):
    title = models.CharField(max_length=50, unique=True)
    copies = models.IntegerField(default=1)
    details = models.JSONField(null=True)
    readers = models.ManyToManyField("auth.User")
    # later: added = models.DateTimeField(db_default=models.functions.Now())
    # later: slug = models.GeneratedField(expression=models.functions.Lower("title"), output_field=models.TextField(), db_persist=True)

    class Meta:
        indexes = [GinIndex(name="by_details", fields=["details"])]
        constraints = [models.CheckConstraint(name="in_stock", condition=models.Q(copies__gte=0))]
