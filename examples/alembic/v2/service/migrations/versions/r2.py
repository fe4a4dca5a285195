from alembic import op

revision, down_revision = "r2", "r1"


def upgrade():
    op.execute("ALTER TABLE notes RENAME COLUMN text TO body")


def downgrade():
    op.execute("ALTER TABLE notes RENAME COLUMN body TO text")
