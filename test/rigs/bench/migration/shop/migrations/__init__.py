"""The benchmark adds one migration for each release."""
