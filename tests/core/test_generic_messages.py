"""A message may have type parameters."""

import pytest

from p2pkit.core import Message, MsgpackCodec


class Note[T](Message, frozen=True):
    value: T


def test_a_generic_message_survives_the_wire():
    codec = MsgpackCodec(Note)

    assert codec.decode(codec.encode(Note(7))) == Note(7)


def test_a_codec_refuses_type_arguments_since_no_message_has_that_class():
    with pytest.raises(TypeError, match=r"not .*Note\[int\]: give Note, or a subclass"):
        MsgpackCodec(Note[int])
