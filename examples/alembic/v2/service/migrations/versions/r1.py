from alembic import op

revision, down_revision = "r1", None


def upgrade():
    op.execute("CREATE TABLE notes (id INTEGER PRIMARY KEY, text TEXT NOT NULL)")
