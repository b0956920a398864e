"""A chat with a language model, whose answers outlive the page that asked."""
