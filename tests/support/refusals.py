"""For tests that give a parser arbitrary input."""


def value_or_refusal(declared, function, *arguments):
    """The function's result, or the error of a `declared` type that it raises, which must have a message."""
    try:
        return function(*arguments)
    except declared as error:
        refusal = error
    assert str(refusal).strip(), f"{type(refusal).__name__} has no message"
    return refusal
