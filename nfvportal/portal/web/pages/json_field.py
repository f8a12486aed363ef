"""A form field for JSON that a user types."""

from typing import Any

from django import forms

from nfvportal.common.inputs.documents import DocumentError, read_document


class StrictJSONField(forms.JSONField):
    """Rejects duplicate keys, and names the line and cause of a syntax error."""

    def to_python(self, value: Any) -> Any:
        """Return the value of the text."""
        if self.disabled or not isinstance(value, str):
            return super().to_python(value)
        try:
            return read_document(value, syntax="json").value
        except DocumentError as error:
            raise forms.ValidationError(str(error), code="invalid") from error

    def bound_data(self, data: Any, initial: Any) -> Any:
        """Show invalid text as it was typed, so that both values of a duplicate key stay visible."""
        try:
            self.to_python(data)
        except forms.ValidationError:
            return forms.fields.InvalidJSONInput(data)
        return super().bound_data(data, initial)
