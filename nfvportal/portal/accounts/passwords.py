"""What a new password ends."""

from django.contrib.auth.models import User

from nfvportal.portal.accounts.services import access_end


class NewPasswordEndsAccess:
    """Django tells its password validators of every new password, wherever it was set."""

    def validate(self, password: str, user: User | None = None) -> None:
        """Every password will do."""

    def password_changed(self, password: str, user: User) -> None:
        """End the API tokens that were made under the old one; Django ends the sessions."""
        access_end(user=user, reason="new password")

    def get_help_text(self) -> str:
        """Say so where passwords are set."""
        return "Changing the password revokes all API tokens and logs out all other sessions."
