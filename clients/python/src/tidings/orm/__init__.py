"""What the Django and SQLAlchemy adapters share. It is not a public interface."""
