"""The passwords among a broker's dynamic configs: in clear within the broker, encoded in ZooKeeper.

Values that only `password.encoder.old.secret` can decode are re-encoded once the broker runs.

A password is stored as Kafka's brokers store it: encrypted by a key that is derived from a secret. The text is
`name:value` pairs with commas between them, and says all but the secret: how the key was derived, the cipher and its
initialization vector, and the length of the password in UTF-16 units, by which a wrong secret is noticed. That needs
`cryptography` (the extra `odradek[security]`).
"""

from __future__ import annotations

import base64
import hashlib
import logging
import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final

from odradek.broker.config.keys.broker import BROKER_KEYS
from odradek.broker.config.keys.definition import ConfigError, ConfigType, UpdateMode
from odradek.controller.zk.znodes.access import ControllerMovedError
from odradek.controller.zk.znodes.configs import ConfigConflictError
from odradek.platform import needs_extra
from odradek.platform.chance import Chance

if TYPE_CHECKING:
    from odradek.broker.config.kafka_config import KafkaConfig
    from odradek.timer.scheduler import Scheduler

logger = logging.getLogger("broker.config.dynamic.stored_passwords")

_DEFAULT_KEY_FACTORY: Final = "PBKDF2WithHmacSHA512"
_KEY_FACTORIES: Final = {
    f"PBKDF2WithHmac{name}": name.lower() for name in ("SHA1", "SHA224", "SHA256", "SHA384", "SHA512")
}
_CIPHER: Final = re.compile(r"AES/(?:CBC/PKCS5Padding|(?:GCM|CTR)/NoPadding)")
_CIPHER_NAMES: Final = "AES/CBC/PKCS5Padding, AES/GCM/NoPadding, AES/CTR/NoPadding"
_KEY_BITS: Final = (128, 192, 256)
_SALT_BYTES: Final = 256
_BLOCK_BYTES: Final = 16
_GCM_VECTOR_BYTES: Final = 12
_TAG_BITS: Final = 128

_PASSWORDS = tuple(
    name for name, key in BROKER_KEYS.items() if key.type is ConfigType.PASSWORD and key.mode is UpdateMode.PER_BROKER
)
_RETRY_MS = 1_000


class PasswordError(ValueError):
    """A text that is no encoded password, or one of another secret."""


@dataclass(frozen=True, slots=True)
class PasswordEncoder:
    """Encodes and decodes passwords with one secret.

    What it encodes is made as `key_factory`, `cipher`, `key_bits` and `iterations` say; what it decodes says itself how
    it was made.
    """

    secret: str = field(repr=False)
    chance: Chance = field(repr=False)
    key_factory: str = _DEFAULT_KEY_FACTORY
    cipher: str = "AES/CBC/PKCS5Padding"
    key_bits: int = 128
    iterations: int = 4096

    def __post_init__(self) -> None:
        """Raises `ConfigError` for algorithms that are not to be had."""
        for key, value, known, supported in (
            ("keyfactory.algorithm", self.key_factory, self.key_factory in _KEY_FACTORIES, ", ".join(_KEY_FACTORIES)),
            ("cipher.algorithm", self.cipher, _CIPHER.fullmatch(self.cipher), _CIPHER_NAMES),
            ("key.length", self.key_bits, self.key_bits in _KEY_BITS, ", ".join(map(str, _KEY_BITS))),
        ):
            if not known:
                raise ConfigError(f"password.encoder.{key}: unsupported value {value}; supported values: {supported}")

    def encode(self, password: str) -> str:
        """Encrypt a password, to another text each time. Raises `ConfigError` without `cryptography`."""
        is_gcm = "/GCM/" in self.cipher
        salt = self.chance.randbytes(_SALT_BYTES)
        vector = self.chance.randbytes(_GCM_VECTOR_BYTES if is_gcm else _BLOCK_BYTES)
        key = self._key(self.key_factory, salt, self.iterations, self.key_bits)
        encrypted = _aes(self.cipher, key, vector, password.encode(), encrypts=True)
        pairs = {
            "initializationVector": _to_base64(vector),
            "keyLength": self.key_bits,
            "salt": _to_base64(salt),
            "keyFactoryAlgorithm": self.key_factory,
            "cipherAlgorithm": self.cipher,
            **({"authenticationTagLength": _TAG_BITS} if is_gcm else {}),
            "iterations": self.iterations,
            "passwordLength": _length(password),
            "encryptedPassword": _to_base64(encrypted),
        }
        return ",".join(f"{name}:{value}" for name, value in pairs.items())

    def decode(self, text: str) -> str:
        """Decrypt an encoded password.

        Raises `PasswordError`, without the text, and `ConfigError` without `cryptography`.
        """
        pairs = dict(each.partition(":")[::2] for each in text.split(","))
        try:
            key_factory, cipher = pairs["keyFactoryAlgorithm"], pairs["cipherAlgorithm"]
            if not _CIPHER.fullmatch(cipher) or key_factory not in _KEY_FACTORIES:
                raise PasswordError("it was encoded with an unsupported algorithm")
            salt, vector, encrypted = (
                base64.b64decode(pairs[name], validate=True)
                for name in ("salt", "initializationVector", "encryptedPassword")
            )
            if pairs.get("authenticationTagLength", str(_TAG_BITS)) != str(_TAG_BITS):
                raise PasswordError("its authentication tag is too short")
            key = self._key(key_factory, salt, int(pairs["iterations"]), int(pairs["keyLength"]))
            expected = int(pairs["passwordLength"])
        except KeyError as error:
            raise PasswordError(f"its {error.args[0]} field is missing") from None
        except PasswordError:
            raise
        except (ValueError, OverflowError):
            raise PasswordError("it is not an encoded password") from None
        try:
            password = _aes(cipher, key, vector, encrypted, encrypts=False).decode()
        except ConfigError:  # also a ValueError
            raise
        except ValueError:
            raise PasswordError("it was encoded with a different secret") from None
        if _length(password) != expected:
            raise PasswordError("it was encoded with a different secret")
        return password

    def _key(self, key_factory: str, salt: bytes, iterations: int, bits: int) -> bytes:
        if bits not in _KEY_BITS:
            raise PasswordError(f"{bits} bits is not a valid AES key length")
        return hashlib.pbkdf2_hmac(_KEY_FACTORIES[key_factory], self.secret.encode(), salt, iterations, bits // 8)


def _length(password: str) -> int:
    return len(password.encode("utf-16-le")) // 2


def _to_base64(data: bytes) -> str:
    return base64.b64encode(data).decode()


def _aes(cipher: str, key: bytes, vector: bytes, data: bytes, *, encrypts: bool) -> bytes:
    """Encrypt or decrypt data with the AES mode that `cipher` names.

    Raises ValueError for data of another key. `cryptography` is loaded only when there is a password.
    """
    try:
        from cryptography.exceptions import InvalidTag
        from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
        from cryptography.hazmat.primitives.ciphers.aead import AESGCM
        from cryptography.hazmat.primitives.padding import PKCS7
    except ImportError:
        raise ConfigError(needs_extra("password.encoder.secret", "security")) from None
    if "/GCM/" in cipher:
        try:
            return (AESGCM(key).encrypt if encrypts else AESGCM(key).decrypt)(vector, data, None)
        except InvalidTag:
            raise ValueError("authentication tag mismatch") from None
    is_padded, padding = "/CBC/" in cipher, PKCS7(8 * _BLOCK_BYTES)
    aes = Cipher(algorithms.AES(key), modes.CBC(vector) if is_padded else modes.CTR(vector))
    if encrypts:
        return _through(aes.encryptor(), _through(padding.padder(), data) if is_padded else data)
    plain = _through(aes.decryptor(), data)
    return _through(padding.unpadder(), plain) if is_padded else plain


def _through(context: Any, data: bytes) -> bytes:
    return bytes(context.update(data) + context.finalize())


def is_password(name: str) -> bool:
    """Whether a dynamic config is stored encoded: whatever its prefix, as for Kafka."""
    return name.endswith(_PASSWORDS)


class StoredPasswords:
    """Encodes and decodes the overrides of one broker. Texts of errors name keys, never values."""

    def __init__(self, config: KafkaConfig, chance: Chance) -> None:
        """Create the encoders of the current and the old secret. Raises `ConfigError` for one that cannot be had."""
        self._encoder = _encoder(config, "password.encoder.secret", chance)
        self._old = _encoder(config, "password.encoder.old.secret", chance)

    def encoded(self, overrides: Mapping[str, str], *, per_broker: bool = True) -> dict[str, str]:
        """The overrides with their passwords encoded, as they are stored.

        Raises `ConfigError` where there is a password and no secret, or no single broker.
        """
        if not per_broker and any(map(is_password, overrides)):
            raise ConfigError("Password config can be defined only at broker level")
        return {name: self._encode(text) if is_password(name) else text for name, text in overrides.items()}

    def decoded(self, stored: Mapping[str, str], *, per_broker: bool = True) -> dict[str, str]:
        """The stored overrides with their passwords in clear. Raises `ConfigError` for one that cannot be decoded."""
        if not per_broker and any(map(is_password, stored)):
            raise ConfigError("Password config can be defined only at broker level")
        return {name: self._decode(name, text) if is_password(name) else text for name, text in stored.items()}

    def readable(self, stored: Mapping[str, str], *, per_broker: bool = True) -> dict[str, str]:
        """The stored overrides with their passwords in clear, without those that cannot be decoded.

        Each of those is an error in the log, as for Kafka: they can then be replaced.
        """
        found = {}
        for name, text in stored.items():
            try:
                found.update(self.decoded({name: text}, per_broker=per_broker))
            except ConfigError as error:
                logger.error("dynamic password config %s is ignored: %s", name, error)
        return found

    def renewed(self, stored: Mapping[str, str]) -> dict[str, str] | None:
        """What is to be stored in place of it when some were encoded by the old secret; None when none was."""
        if self._old is None or not any(self._is_old(name, text) for name, text in stored.items()):
            return None
        return self.encoded(self.decoded(stored))

    def _encode(self, password: str) -> str:
        if self._encoder is None:
            raise ConfigError("Password encoder secret not configured")
        return self._encoder.encode(password)

    def _decode(self, name: str, text: str) -> str:
        if self._encoder is None:
            raise ConfigError(f"{name} is an encoded password in ZooKeeper, and password.encoder.secret is not set")
        try:
            return self._encoder.decode(text)
        except PasswordError as error:
            if self._old is not None:
                try:
                    return self._old.decode(text)
                except PasswordError:
                    pass
            raise ConfigError(f"{name} in ZooKeeper cannot be decoded with password.encoder.secret: {error}") from None

    def _is_old(self, name: str, text: str) -> bool:
        if not is_password(name) or self._encoder is None:
            return False
        try:
            self._encoder.decode(text)
        except PasswordError:
            return True
        return False


class PasswordRotation:
    """Stores passwords of the old secret by the new one. ZooKeeper takes it once there is a controller."""

    def __init__(
        self,
        passwords: StoredPasswords,
        stored: Callable[[], dict[str, str]],
        store: Callable[[dict[str, str]], None],
        scheduler: Scheduler,
    ) -> None:
        self._passwords = passwords
        self._stored = stored
        self._store = store
        self._scheduler = scheduler

    def start(self, delay_ms: int = 0) -> None:
        self._scheduler.schedule_once("password-rotation", self._rotate, delay_ms)

    def _rotate(self) -> None:
        try:
            renewed = self._passwords.renewed(self._stored())
            if renewed is not None:
                self._store(renewed)
                logger.info("re-encoded this broker's passwords in ZooKeeper with the new password.encoder.secret")
        except (ConfigConflictError, ControllerMovedError):
            self.start(_RETRY_MS)
        except ConfigError as error:
            logger.error("could not re-encode the passwords in ZooKeeper, which are unchanged: %s", error)


def _encoder(config: KafkaConfig, key: str, chance: Chance) -> PasswordEncoder | None:
    secret = config.get_optional_str(key)
    if secret is None:
        return None
    return PasswordEncoder(
        secret,
        chance,
        config.get_optional_str("password.encoder.keyfactory.algorithm") or "PBKDF2WithHmacSHA512",
        config.get_str("password.encoder.cipher.algorithm"),
        config.get_int("password.encoder.key.length"),
        config.get_int("password.encoder.iterations"),
    )
