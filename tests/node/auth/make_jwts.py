"""Writes jwts.json: public keys, and a token for each algorithm from an independent implementation.

It needs `pip install pyjwt[crypto]`. The private keys are not kept.
"""

import json
from pathlib import Path

import jwt
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa

CLAIMS = {"iss": "issuer", "aud": "pharos", "exp": 10**10, "sub": "ann", "groups": ["senders"], "teams": "a"}
KEYS = [
    ("rsa", rsa.generate_private_key(65537, 2048), ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512"]),
    ("p256", ec.generate_private_key(ec.SECP256R1()), ["ES256"]),
    ("p384", ec.generate_private_key(ec.SECP384R1()), ["ES384"]),
    ("ed25519", ed25519.Ed25519PrivateKey.generate(), ["EdDSA"]),
]

keys = []
tokens: dict[str, str] = {}
for name, key, algorithms in KEYS:
    keys.append(jwt.get_algorithm_by_name(algorithms[0]).to_jwk(key.public_key(), as_dict=True) | {"kid": name})
    tokens |= {algorithm: jwt.encode(CLAIMS, key, algorithm, {"kid": name}) for algorithm in algorithms}
Path(__file__).with_name("jwts.json").write_text(json.dumps({"keys": keys, "tokens": tokens}, indent=2) + "\n")
