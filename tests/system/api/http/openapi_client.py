"""An HTTP client that validates its requests and the responses against the server's OpenAPI description."""

import json
import re
import urllib.parse

import pytest

from http_client import http_request

jsonschema = pytest.importorskip("jsonschema", reason="python3-jsonschema is not installed")

DOCUMENT = "/v1/openapi.json"


def to_json_schema(node, is_strict):
    """Translates OpenAPI's `nullable`. With `is_strict`, an object may have only the members that its schema lists."""
    if isinstance(node, list):
        return [to_json_schema(item, is_strict) for item in node]
    if not isinstance(node, dict):
        return node
    out = {key: to_json_schema(value, is_strict) for key, value in node.items()}
    if node.get("nullable"):
        out["type"] = [node["type"], "null"]
    if is_strict and "properties" in node:
        out["additionalProperties"] = False
    return out


def without_values(path):
    return re.sub("{.*?}", "{}", path)


def parse_parameter(schema, values):
    if schema.get("type") == "array":
        return values
    [value] = values
    return json.loads(value) if schema.get("type") in ("integer", "boolean") else value


class OpenAPIClient:
    def __init__(self, s, token=None):
        self.server, self.token = s, token
        self.document = json.loads(http_request(s, "GET", DOCUMENT, token=token)[2])
        self.operations = {(method.upper(), without_values(path)): operation
                           for path, item in self.document["paths"].items() for method, operation in item.items()}
        self.components = {is_strict: to_json_schema(self.document["components"], is_strict)
                           for is_strict in (False, True)}
        self.responses_seen = set()  # (method, path, status)
        self.parameters_seen = set()

    def resolve(self, node):
        """Follows references, including those that are wrapped in allOf to give them a description."""
        if "allOf" in node:
            return self.resolve(*node["allOf"])
        if "$ref" not in node:
            return node
        kind, name = node["$ref"].removeprefix("#/components/").split("/")
        return self.resolve(self.document["components"][kind][name])

    def validator(self, schema, is_strict=True):
        return jsonschema.Draft4Validator({"allOf": [to_json_schema(schema, is_strict)],
                                           "components": self.components[is_strict]})

    def body_schema(self, method, path):
        return self.operations[method, without_values(path)]["requestBody"]["content"]["application/json"]["schema"]

    def check_request(self, method, path, query, body):
        operation = self.operations[method, without_values(path)]
        declared = {p["name"]: p for p in operation["parameters"] if p["in"] == "query"}
        given = urllib.parse.parse_qs(query, keep_blank_values=True)
        assert {name for name, p in declared.items() if p.get("required")} <= set(given) <= set(declared)
        for name, values in given.items():
            schema = declared[name]["schema"]
            self.validator(schema).validate(parse_parameter(schema, values))
        self.parameters_seen |= set(given)
        assert (body is not None) == ("requestBody" in operation)
        if body is not None:
            self.validator(self.body_schema(method, path)).validate(body)

    def check_response(self, method, path, status, headers, text):
        """Returns the body, decoded if it is JSON."""
        responses = self.operations[method, without_values(path)]["responses"]
        key = str(status) if str(status) in responses or status < 400 else "default"
        response = self.resolve(responses[key])
        self.responses_seen.add((method, without_values(path), key))
        for name, header in response.get("headers", {}).items():
            self.validator(header["schema"]).validate(json.loads(headers[name.lower()]))
        if "content" not in response:
            assert text == ""
            return None
        media = headers["content-type"].split(";")[0]
        body = json.loads(text) if media == "application/json" else text
        self.validator(response["content"][media]["schema"], is_strict=path != DOCUMENT).validate(body)
        return body

    def send(self, line, body=None, status=200, headers=None, token=None):
        """Sends "METHOD TARGET", where braces enclose the value of a placeholder. Validates only the response."""
        method, target = line.split()
        response = http_request(self.server, method, re.sub("[{}]", "", target),
                                None if body is None else json.dumps(body), token or self.token, headers)
        assert response[0] == status, (line, response[2])
        return self.check_response(method, target.partition("?")[0], *response)

    def call(self, line, body=None, status=200, headers=None):
        """Like send, but also validates the request."""
        method, target = line.split()
        path, _, query = target.partition("?")
        self.check_request(method, path, query, body)
        return self.send(line, body, status, headers)
