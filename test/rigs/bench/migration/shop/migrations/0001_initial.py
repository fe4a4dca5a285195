from django.db import migrations


class Migration(migrations.Migration):
    atomic = False
    operations = [
        migrations.RunSQL([
            "PRAGMA journal_mode = WAL",
            "CREATE TABLE orders (id INTEGER PRIMARY KEY, receipt INTEGER, scan BLOB)",
            "CREATE INDEX receipts ON orders (receipt)",
        ])
    ]
