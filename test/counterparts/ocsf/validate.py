"""Validates the OCSF events on standard input against the published schema. Prints their problems as a JSON list."""

import functools
import json
import sys

from jsonschema import Draft202012Validator
from ocsf_json_schema import OcsfJsonSchemaEmbedded, get_ocsf_schema

CAPTIONS = {
    "class_uid": "class_name",
    "category_uid": "category_name",
    "activity_id": "activity_name",
    "type_uid": "type_name",
    "severity_id": "severity",
    "status_id": "status",
}


@functools.cache
def schema_of(version, class_uid, profiles):
    published = get_ocsf_schema(version=version)
    name = next(name for name, one in published["classes"].items() if one["uid"] == class_uid)
    schema = OcsfJsonSchemaEmbedded(published).get_class_schema(class_name=name, profiles=list(profiles))
    return Draft202012Validator(schema), published["classes"][name]["attributes"]


def problems_of(event):
    metadata = event["metadata"]
    validator, attributes = schema_of(metadata["version"], event["class_uid"], tuple(metadata.get("profiles", [])))
    for error in validator.iter_errors(event):
        yield f"{error.json_path}: {error.message[:200]}"
    # JSON Schema cannot express that a caption must match its number, except for Other.
    for number, name in CAPTIONS.items():
        caption = attributes[number]["enum"].get(str(event[number]), {}).get("caption")
        if caption not in ("Other", event.get(name)):
            yield f"$.{name}: {event.get(name)} is not {caption}"


events = map(json.loads, sys.stdin)
print(json.dumps(sorted({f"{event['type_uid']} {problem}" for event in events for problem in problems_of(event)})))
