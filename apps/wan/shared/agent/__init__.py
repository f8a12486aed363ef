"""What several parts of a gateway use. It imports none of them."""
