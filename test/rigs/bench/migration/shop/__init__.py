"""The application that owns the table."""
