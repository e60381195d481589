#!/usr/bin/env python3
"""Writes the Rust code that holds today's crates to the interface of a release.

    tests/released/describe.py 0.3.0 2ac7002

`items.rs` uses each promised item with its shape, and `programs.rs` has the examples and doc tests. Both leave out what the
files of an earlier release already have. The items come from rustdoc's JSON, in the format of Rust 1.95. `breaks.txt` in the
folder of the release lists what a later release has broken:

    PATH                    this item, method, field or variant is gone or has another type
    PATH {}                 this type or variant has more fields or variants
    PATH: TRAIT             this type lacks the trait
    impl PATH               this trait requires more
    CRATE: OLD => NEW       the examples of this crate need another line
"""

import argparse
import json
import os
import re
import subprocess
import tempfile
import textwrap
from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

Json = Any

HERE = Path(__file__).resolve().parent
# Everything that is documented in these modules is promised.
PUBLIC = tuple(
    f"quorate_{module}::"
    for module in ("client", "ring", "server", "store", "testkit", "transport", "types", "wal", "sim::cluster", "sim::testkit")
)
FEATURES = ",".join(f"quorate-wal/{feature}" for feature in ("metrics", "mmap", "tracing", "typed"))
# Traits that programs can't name, or on which they don't rely.
IGNORED_TRAITS = {"Drop", "Freeze", "RefUnwindSafe", "StructuralPartialEq", "TrivialClone", "Unpin", "UnsafeUnpin", "UnwindSafe"}
# The places in a type at which a lifetime is left out.
ELIDED = r"(?<=&)(?!')|'_ ?"
# Rustdoc gives the path at which a foreign item is defined, which is often private. The first match makes it a public one.
FOREIGN_PATHS = [
    (r"(?:core|alloc|std)::(sync::atomic|sync::mpsc|\w+)::(?:.*::)?(\w+)", r"std::\1::\2"),
    (r"serde_core::(de|ser)::(\w+)", r"serde::\1::\2"),
    (r"(tokio::(?:sync::(?:mpsc|oneshot|watch)|\w+))::(?:.*::)?(\w+)", r"\1::\2"),
    (r"futures_core::stream::Stream", "futures_util::Stream"),
    (r"rustls_pki_types::(?:.*::)?(\w+)", r"rustls::pki_types::\1"),
    (r"(\w+)::(?:.*::)?(\w+)", r"\1::\2"),
]


class Unnameable(Exception):
    """A type that a program can get, but for which it has no path."""


def kind_of(tagged: Json) -> tuple[str, Json]:
    """The variant and the content of one of rustdoc's enums."""
    return (tagged, None) if isinstance(tagged, str) else next(iter(tagged.items()))


@dataclass(frozen=True)
class Item:
    """An item in the documentation of one crate."""

    crate: str
    id: int


class Release:
    """The documentation of all crates, and the public paths of their items."""

    def __init__(self, folder: Path) -> None:
        self.crates = {file.stem: json.loads(file.read_text()) for file in sorted(folder.glob("quorate_*.json"))}
        self.definitions = {
            (summary["kind"], *summary["path"]): Item(name, int(number))
            for name, crate in self.crates.items()
            for number, summary in crate["paths"].items()
            if summary["crate_id"] == 0 and number in crate["index"]
        }
        self.paths: dict[Item, list[str]] = defaultdict(list)
        # The paths of what is re-exported from other projects.
        self.foreign: list[str] = []
        for name, crate in self.crates.items():
            self.add_paths(Item(name, crate["root"]), name)
        for item, paths in self.paths.items():
            paths.sort(key=lambda path: (not path.startswith(item.crate + "::"), path.count(":"), self.is_renamed(item, path), path))

    def __getitem__(self, item: Item) -> Json:
        return self.crates[item.crate]["index"][str(item.id)]

    def is_renamed(self, item: Item, path: str) -> bool:
        return not path.endswith(f"::{self[item]['name']}")

    def find(self, crate: str, number: int | None) -> Item | None:
        """The definition of what `crate` calls `number`, if it is in one of our crates and documented."""
        if str(number) in self.crates[crate]["index"] and number is not None:
            return Item(crate, number)
        summary = self.crates[crate]["paths"].get(str(number))
        return self.definitions.get((summary["kind"], *summary["path"])) if summary else None

    def add_paths(self, module: Item, prefix: str) -> None:
        for number in self[module]["inner"]["module"]["items"]:
            item: Item | None = Item(module.crate, number)
            declared = self[Item(module.crate, number)]
            name, use = declared["name"], declared["inner"].get("use")
            if name == "internal":
                # Such a module is not promised, even if it is documented or a front page links its items.
                continue
            if use:
                item, name = self.find(module.crate, use["id"]), use["name"]
            if item is None:
                self.foreign.append(f"{prefix}::{name}")
                continue
            if use and use["is_glob"]:
                self.add_paths(item, prefix)
                continue
            self.paths[item].append(f"{prefix}::{name}")
            if "module" in self[item]["inner"] and not use:
                self.add_paths(item, f"{prefix}::{name}")

    def foreign_path(self, crate: str, number: int) -> str:
        path = "::".join(self.crates[crate]["paths"].get(str(number), {"path": ["quorate"]})["path"])
        for pattern, public in FOREIGN_PATHS:
            if not path.startswith("quorate") and (match := re.fullmatch(pattern, path)):
                return match.expand(public)
        raise Unnameable(path)


class Syntax:
    """Turns rustdoc's types into Rust. A path is written as «path», until `shorten` knows whether its name is unique."""

    def __init__(self, release: Release, crate: str, self_type: str = "Self") -> None:
        self.release, self.crate, self.self_type = release, crate, self_type

    def path(self, path: Json, *bindings: str) -> str:
        item = self.release.find(self.crate, path["id"])
        if item and item not in self.release.paths:
            raise Unnameable(path["path"])
        name = self.release.paths[item][0] if item else self.release.foreign_path(self.crate, path["id"])
        kind, args = kind_of(path["args"] or "none")
        if kind == "parenthesized":
            return f"«{name}»({self.types(args['inputs'])}){self.output(args['output'])}"
        listed = [self.argument(arg) for arg in args["args"]] if args else []
        for constraint in args["constraints"] if args else []:
            how, what = kind_of(constraint["binding"])
            listed.append(constraint["name"] + (f" = {self.argument(what)}" if how == "equality" else f": {self.bounds(what)}"))
        return f"«{name}»{angled([*listed, *bindings])}"

    def argument(self, argument: Json) -> str:
        kind, value = kind_of(argument)
        return self.type(value) if kind == "type" else value if kind == "lifetime" else value["expr"]

    def types(self, types: list[Json]) -> str:
        return ", ".join(map(self.type, types))

    def output(self, output: Json) -> str:
        return f" -> {self.type(output)}" if output else ""

    def type(self, tagged: Json) -> str:
        kind, it = kind_of(tagged)
        match kind:
            case "resolved_path":
                return self.path(it)
            case "generic" | "primitive":
                return {"Self": self.self_type, "never": "!"}.get(it, str(it))
            case "tuple":
                return f"({self.types(it)}{',' * (len(it) == 1)})"
            case "slice":
                return f"[{self.type(it)}]"
            case "array":
                return f"[{self.type(it['type'])}; {it['len']}]"
            case "borrowed_ref":
                target = self.type(it["type"])
                target = f"({target})" if target.startswith(("dyn ", "impl ")) and "+" in target else target
                return f"&{it['lifetime'] + ' ' if it['lifetime'] else ''}{'mut ' * it['is_mutable']}{target}"
            case "impl_trait":
                return f"impl {self.bounds(it)}"
            case "dyn_trait":
                traits = [self.binder(one["generic_params"]) + self.path(one["trait"]) for one in it["traits"]]
                return "dyn " + " + ".join(traits + [it["lifetime"]] * bool(it["lifetime"]))
            case "function_pointer":
                inputs = self.types([typed for _, typed in it["sig"]["inputs"]])
                return f"{self.binder(it['generic_params'])}fn({inputs}){self.output(it['sig']['output'])}"
            case "qualified_path":
                return f"<{self.type(it['self_type'])} as {self.path(it['trait'])}>::{it['name']}"
        raise NotImplementedError(kind)

    def binder(self, parameters: list[Json]) -> str:
        return f"for{angled([parameter['name'] for parameter in parameters])} " if parameters else ""

    def bounds(self, bounds: list[Json]) -> str:
        def bound(kind: str, it: Json) -> str:
            if kind == "trait_bound":
                return f"{self.binder(it['generic_params'])}{'?' * (it['modifier'] == 'maybe')}{self.path(it['trait'])}"
            return str(it) if kind == "outlives" else f"use<{', '.join(kind_of(captured)[1] for captured in it)}>"

        return " + ".join(bound(*kind_of(one)) for one in bounds)

    def parameters(self, *generics: Json) -> list[str]:
        """The generic parameters with their bounds, lifetimes first."""
        declared = []
        for parameter in (parameter for one in generics for parameter in explicit(one)):
            kind, it = kind_of(parameter["kind"])
            if kind == "const":
                declared.append(f"const {parameter['name']}: {self.type(it['type'])}")
            else:
                bounds = self.bounds(it["bounds"]) if kind == "type" else " + ".join(it["outlives"])
                declared.append(parameter["name"] + f": {bounds}" * bool(bounds))
        return sorted(declared, key=lambda parameter: not parameter.startswith("'"))

    def where(self, *generics: Json) -> str:
        def predicate(kind: str, it: Json) -> str:
            if kind == "lifetime_predicate":
                return f"{it['lifetime']}: {' + '.join(it['outlives'])}"
            return f"{self.binder(it['generic_params'])}{self.type(it['type'])}: {self.bounds(it['bounds'])}"

        predicates = [predicate(*kind_of(it)) for one in generics for it in one["where_predicates"]]
        return f" where {', '.join(predicates)}" if predicates else ""


def angled(parts: list[str]) -> str:
    return f"<{', '.join(parts)}>" if parts else ""


def explicit(generics: Json) -> list[Json]:
    """The parameters without those that stand for an argument of an `impl Trait` type."""
    return [parameter for parameter in generics["params"] if not parameter["kind"].get("type", {}).get("is_synthetic")]


def paths_in(code: str) -> list[str]:
    return re.findall("«(.*?)»", code)


class Description:
    """The lines of `items.rs`. A function is named `_` until `text` numbers it."""

    def __init__(self, release: Release, breaks: set[str]) -> None:
        self.release, self.breaks, self.unused_breaks = release, breaks, set(breaks)
        self.by_path = {path: item for item, paths in release.paths.items() for path in paths}
        self.lines: dict[str, list[str]] = defaultdict(list)
        self.described: set[Item] = set()
        for path, item in sorted(self.by_path.items()):
            if path.startswith(PUBLIC):
                self.describe(item)
                self.add_other_name(path, item)
        for path in release.foreign:
            if path.startswith(PUBLIC) and self.holds(path):
                self.lines[path].append(f"use {path} as _;")
        for item in self.described:
            self.lines[release.paths[item][0]].extend(self.trait_impls(item))
        for name, crate in release.crates.items():
            for number in release[Item(name, crate["root"])]["links"].values():
                self.add_named(release.find(name, number))

    def holds(self, label: str) -> bool:
        self.unused_breaks.discard(label)
        return label not in self.breaks

    def children(self, parent: Item, numbers: list[int]) -> list[Json]:
        return [self.release[Item(parent.crate, number)] for number in numbers]

    def impls(self, item: Item) -> list[Json]:
        """The `impl` blocks of a struct or enum."""
        kind, it = kind_of(self.release[item]["inner"])
        return [child["inner"]["impl"] for child in self.children(item, it["impls"])] if kind in ("struct", "enum") else []

    def add_other_name(self, path: str, item: Item) -> None:
        first, (kind, it) = self.release.paths[item][0], kind_of(self.release[item]["inner"])
        if path != first and self.holds(path):
            is_plain_type = kind in ("struct", "enum") and not it["generics"]["params"]
            self.lines[path].append(f"same!({path}, «{first}»);" if is_plain_type else f"use {path} as _;")

    def add_named(self, item: Item | None) -> None:
        """What a front page names keeps its name, and a function its signature. Their types are not promised by that."""
        if item is None or item in self.described:
            return
        named = self.release[item]
        for owner, (path, *_) in self.release.paths.items():
            if owner == item and self.holds(path):
                self.lines[path].extend(self.shape(item) if "function" in named["inner"] else [f"use {path} as _;"])
            for impl in self.impls(owner):
                if owner.crate == item.crate and item.id in impl["items"]:
                    self.lines[path].extend(self.member(owner, impl, named))

    def describe(self, item: Item) -> None:
        """Describes `item`, and all our types that it exposes."""
        path = self.release.paths[item][0]
        if item in self.described or not self.holds(path):
            return
        self.described.add(item)
        try:
            self.lines[path].extend(self.shape(item))
        except Unnameable:
            self.lines[path].append(f"use {path} as _;")
        for exposed in paths_in("".join(self.lines[path])):
            if exposed in self.by_path:
                self.describe(self.by_path[exposed])

    def shape(self, item: Item) -> Iterator[str]:
        path, (kind, it) = self.release.paths[item][0], kind_of(self.release[item]["inner"])
        syntax = Syntax(self.release, item.crate)
        if kind in ("struct", "enum", "type_alias", "trait"):
            syntax.self_type = f"«{path}»{angled([parameter['name'] for parameter in it['generics']['params']])}"
        match kind:
            case "function":
                yield call(syntax, f"«{path}»", it)
            case "constant":
                yield f"const _: {syntax.type(it['type'])} = «{path}»;"
            case "type_alias":
                yield f"same!({syntax.self_type}, {syntax.type(it['type'])}{macro_generics(syntax, it)});"
            case "trait":
                yield from self.trait(item, syntax.self_type, it)
            case "struct" | "enum":
                body = self.fields(item, syntax, path, self.release[item]) if kind == "struct" else self.variants(item, syntax)
                yield f"{'fields' if kind == 'struct' else 'variants'}!({syntax.self_type},{body}{macro_generics(syntax, it)});"
                for impl in (impl for impl in self.impls(item) if not impl["trait"]):
                    for member in self.children(item, impl["items"]):
                        yield from self.member(item, impl, member)
            case _:
                yield f"use {path} as _;"

    def fields(self, owner: Item, syntax: Syntax, label: str, declared: Json) -> str:
        """The fields of a struct or variant. They end with `..` unless a program can list them all."""
        form, it = kind_of(kind_of(declared["inner"])[1]["kind"])
        is_open = "non_exhaustive" in declared["attrs"] or not self.holds(f"{label} {{}}")
        if it is None:
            return " { .. }" if is_open else ""
        numbers = it if form == "tuple" else it["fields"]
        is_open |= None in numbers if form == "tuple" else it["has_stripped_fields"]
        kept = {}
        for field in self.children(owner, [number for number in numbers if number is not None]):
            if self.holds(f"{label}::{field['name']}"):
                kept[field["name"]] = field_type(syntax, field)
            else:
                is_open = True
        if form == "tuple":
            return " { .. }" if is_open else f" ({', '.join(kept.values())})"
        return f" {{ {', '.join([f'{name}: {typed}' for name, typed in kept.items()] + ['..'] * is_open)} }}"

    def variants(self, item: Item, syntax: Syntax) -> str:
        path, declared = self.release.paths[item][0], self.release[item]
        it = declared["inner"]["enum"]
        kept = [
            variant["name"] + self.fields(item, syntax, label, variant)
            for variant in self.children(item, it["variants"])
            if self.holds(label := f"{path}::{variant['name']}")
        ]
        is_open = "non_exhaustive" in declared["attrs"] or not self.holds(f"{path} {{}}")
        is_open |= it["has_stripped_variants"] or len(kept) < len(it["variants"])
        return f" {{ {', '.join(kept + ['..'] * is_open)} }}"

    def member(self, owner: Item, impl: Json, member: Json) -> Iterator[str]:
        """A method or constant of a type."""
        if not self.holds(f"{self.release.paths[owner][0]}::{member['name']}"):
            return
        self_type = Syntax(self.release, owner.crate).type(impl["for"])
        syntax, (kind, it) = Syntax(self.release, owner.crate, self_type), kind_of(member["inner"])
        path = f"{self_type.replace('<', '::<', 1)}::{member['name']}"
        try:
            yield call(syntax, path, it, impl["generics"]) if kind == "function" else f"const _: {syntax.type(it['type'])} = {path};"
        except Unnameable:
            yield f"fn _() {{ let _ = {path}; }}"

    def trait(self, item: Item, name: str, it: Json) -> Iterator[str]:
        """Calls each method, and implements the trait with only the required ones."""
        path, required = self.release.paths[item][0], []
        caller, implementor = Syntax(self.release, item.crate, "This"), Syntax(self.release, item.crate)
        for member in self.children(item, it["items"]):
            kind, declared = kind_of(member["inner"])
            used = f"<This as {name}>::{member['name']}"
            if kind == "assoc_const":
                use = f"fn _<This: {name}>() -> {caller.type(declared['type'])} {{ {used} }}"
                definition = f"const {member['name']}: {implementor.type(declared['type'])} = loop {{}};"
            else:
                use = call(caller, used, declared, it["generics"], this=f"This: {name}")
                definition = f"{signature(implementor, member['name'], declared)} {{ loop {{}} }}"
            if self.holds(f"{path}::{member['name']}"):
                yield use
            if not (declared.get("value") or declared.get("has_body")):
                required.append(definition)
        if self.holds(f"impl {path}"):
            parameters = angled([*implementor.parameters(it["generics"]), "This"])
            head = f"impl{parameters} {name} for Own<This> where Self: {implementor.bounds(it['bounds'])}"
            yield f"fn _() {{ struct Own<T>(T); {head} {{ {' '.join(required)} }} }}"
        if it["is_dyn_compatible"]:
            yield f"fn _{angled(implementor.parameters(it['generics']))}(_: &dyn {name}) {{}}"

    def trait_impls(self, item: Item) -> Iterator[str]:
        """The traits that a type implements, unless they need a type that is not promised."""
        path, traits = self.release.paths[item][0], defaultdict(list)
        for impl in self.impls(item):
            name = impl["trait"] and impl["trait"]["path"].split("::")[-1]
            if not name or name in IGNORED_TRAITS or impl["blanket_impl"] or impl["is_negative"]:
                continue
            try:
                head, bound = self.trait_impl(item, impl)
            except Unnameable:
                continue
            ours = (self.by_path[used] for used in paths_in(head + bound) if used in self.by_path)
            if all(used in self.described for used in ours) and self.holds(f"{path}: {name}"):
                traits[head].append(bound)
        for head, bounds in traits.items():
            yield head.replace("BOUNDS", " + ".join(sorted(bounds)))

    def trait_impl(self, item: Item, impl: Json) -> tuple[str, str]:
        self_type = Syntax(self.release, item.crate).type(impl["for"])
        syntax = Syntax(self.release, item.crate, self_type)
        types = [member for member in self.children(item, impl["items"]) if "assoc_type" in member["inner"]]
        bound = syntax.path(impl["trait"], *(f"{it['name']} = {syntax.type(it['inner']['assoc_type']['type'])}" for it in types))
        parameters = syntax.parameters(impl["generics"])
        if re.search(ELIDED, bound):
            bound = "for<'any> " + re.sub(ELIDED, "'any ", bound)
        if parameters == ["'de"]:
            parameters, bound = [], "«serde::de::DeserializeOwned»"
        return f"fn _{angled(parameters)}(a: {self_type}) -> impl BOUNDS{syntax.where(impl['generics'])} {{ a }}", bound

    def text(self, earlier: list["EarlierItems"]) -> str:
        numbers = iter(range(1, 1_000_000))
        lines = dict.fromkeys(line for _, lines in sorted(self.lines.items()) for line in lines)
        code = "\n".join(line for line in lines if not any(line in items for items in earlier))
        return shorten(re.sub(r"\bfn _\b", lambda _: f"fn _{next(numbers)}", code))


class EarlierItems:
    """The lines of the `items.rs` of an earlier release."""

    def __init__(self, text: str) -> None:
        imports = re.findall(r"^use ([\w:]+)::\{(.*?)\};", text, re.M | re.S)
        self.imported = {f"{module}::{name}": name for module, names in imports for name in re.findall(r"\w+", names)}
        self.lines = set(re.sub(r"\bfn _\d+", "fn _", text).splitlines())

    def __contains__(self, line: str) -> bool:
        """Whether it has this line of a `Description`. A short name matches only the path from which this file imports it."""
        return re.sub("«(.*?)»", lambda path: self.imported.get(path[1], str(path[1])), line) in self.lines


def field_type(syntax: Syntax, field: Json) -> str:
    try:
        return syntax.type(field["inner"]["struct_field"])
    except Unnameable:
        return "_"


def macro_generics(syntax: Syntax, declared: Json) -> str:
    parameters = ", ".join(syntax.parameters(declared["generics"]))
    return f", for [{parameters}]{syntax.where(declared['generics'])}" if parameters else ""


def signature(syntax: Syntax, name: str, function: Json) -> str:
    inputs = ", ".join(f"{'self' if arg == 'self' else '_'}: {syntax.type(typed)}" for arg, typed in function["sig"]["inputs"])
    head = f"{'async ' * function['header']['is_async']}fn {name}{angled(syntax.parameters(function['generics']))}"
    return f"{head}({inputs}){syntax.output(function['sig']['output'])}{syntax.where(function['generics'])}"


def call(syntax: Syntax, path: str, function: Json, *outer: Json, this: str = "") -> str:
    """A function with the signature of the one at `path`, which calls that."""
    generics, header, inputs = (*outer, function["generics"]), function["header"], function["sig"]["inputs"]
    parameters = syntax.parameters(*generics) + [this] * bool(this)
    types, output = [syntax.type(typed) for _, typed in inputs], syntax.output(function["sig"]["output"])
    if inputs and inputs[0][0] == "self" and re.search(ELIDED, output) and len(re.findall("&'?|'", "".join(types))) > 1:
        # Only a method can leave out that its result borrows from the first argument.
        types[0], output = re.sub(ELIDED, "'this ", types[0], count=1), re.sub(ELIDED, "'this ", output)
        parameters.insert(0, "'this")
    names = "abcdefghijkl"[: len(types)]
    given = [parameter["name"] for parameter in explicit(function["generics"]) if "lifetime" not in parameter["kind"]]
    body = f"{path}{'::' * bool(given)}{angled(given)}({', '.join(names)}){'.await' * header['is_async']}"
    qualifiers = "".join(f"{word} " for word in ("const", "async", "unsafe") if header[f"is_{word}"])
    arguments = ", ".join(f"{name}: {typed}" for name, typed in zip(names, types))
    return f"{qualifiers}fn _{angled(parameters)}({arguments}){output}{syntax.where(*generics)} {{ {body} }}"


def shorten(code: str) -> str:
    """Imports each «path» whose last name is unique, and writes the others in full."""
    parts = {path: path.rpartition("::") for path in sorted(set(paths_in(code)))}
    uses, imports = Counter(name for _, _, name in parts.values()), defaultdict(list)
    for module, _, name in parts.values():
        if uses[name] == 1:
            imports[module].append(name)
    head = "".join(textwrap.fill(f"use {module}::{{{', '.join(names)}}};", 140) + "\n" for module, names in imports.items())
    written = {path: name if uses[name] == 1 else path for path, (_, _, name) in parts.items()}
    return head + "\n" + re.sub("«(.*?)»", lambda path: written[str(path[1])], code) + "\n"


def with_modules(file: Path) -> str:
    """The text of `file`, and in it that of the modules that it declares."""

    def module(found: re.Match[str]) -> str:
        return f"mod {found[2]} {{\n{(file.parent / (found[1] or f'{found[2]}.rs')).read_text()}}}"

    return re.sub(r'^(?:#\[path = "(.*)"\]\n)?mod (\w+);', module, file.read_text(), flags=re.M)


def programs(release: Release, source: Path) -> Iterator[tuple[str, str]]:
    """The crate and the code of each example and doc test."""
    for crate, documentation in release.crates.items():
        folder = source / "crates" / crate.removeprefix("quorate_")
        yield from ((crate, with_modules(example)) for example in sorted(folder.glob("examples/*.rs")))
        pages = sorted(item["docs"] or "" for item in documentation["index"].values() if item["crate_id"] == 0)
        pages += [readme.read_text() for readme in folder.glob("README.md")]
        for language, block in (found for page in pages for found in re.findall(r"^```(.*?)\n(.*?)^```", page, re.M | re.S)):
            if set(language.split(",")) <= {"", "rust", "no_run", "should_panic"}:
                code = re.sub(r"^( *)#( |$)", r"\1", block, flags=re.M)
                result = " -> Result<(), impl std::fmt::Debug>" * code.rstrip().endswith("(())")
                yield crate, code if "fn main" in code else f"fn main(){result} {{\n{code}}}"
    yield from (("quorate_examples", with_modules(example)) for example in sorted(source.glob("examples/*/main.rs")))


def programs_text(release: Release, source: Path, version: str, edits: list[str]) -> str:
    """A module for each program that no earlier release has."""
    earlier = "".join(earlier_files("programs.rs", version))
    text = ""
    for number, (crate, program) in enumerate(programs(release, source), 1):
        for old, new in (edit.removeprefix(f"{crate}: ").split(" => ") for edit in edits if edit.startswith(f"{crate}: ")):
            program = re.sub(f"^( *){re.escape(old)}$", rf"\1{new}", program, flags=re.M)
        code = "".join(f"{line}\n" for line in program.splitlines() if line.strip() and not line.lstrip().startswith("//"))
        if code not in earlier:
            text += f"mod {crate}_{number} {{\n{code}}}\n"
    return text


def earlier_files(name: str, version: str) -> list[str]:
    """The texts of the files with this name, of the releases before `version`."""
    return [file.read_text() for file in HERE.glob(f"*/{name}") if numeric(file.parent.name) < numeric(version)]


def numeric(version: str) -> list[int]:
    return [int(number) for number in version.split(".")]


def document(commit: str, source: Path) -> None:
    """Unpacks `commit` into `source`, with rustdoc's JSON in `target/doc`."""
    archive = subprocess.run(["git", "archive", commit], cwd=HERE.parent.parent, check=True, stdout=subprocess.PIPE).stdout
    subprocess.run(["tar", "-x"], cwd=source, check=True, input=archive)
    command = "cargo doc --workspace --exclude quorate --lib --no-deps --target-dir target --features".split() + [FEATURES]
    unstable = {"RUSTC_BOOTSTRAP": "1", "RUSTDOCFLAGS": "-Zunstable-options --output-format=json"}
    subprocess.run(command, cwd=source, check=True, env=os.environ | unstable)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("version", help="the folder of the release, such as 0.3.0")
    parser.add_argument("commit")
    parser.add_argument("--keep", type=Path, metavar="DIR", help="build the release in DIR, unless that was done before")
    args = parser.parse_args()
    folder = HERE / args.version
    listed = [line for file in folder.glob("breaks.txt") for line in file.read_text().splitlines() if line and line[0] != "#"]
    edits = [line for line in listed if " => " in line]
    with tempfile.TemporaryDirectory() as temporary:
        source = args.keep or Path(temporary)
        if not (source / "target/doc").exists():
            source.mkdir(parents=True, exist_ok=True)
            document(args.commit, source)
        release = Release(source / "target/doc")
        description = Description(release, set(listed) - set(edits))
        if description.unused_breaks:
            raise SystemExit(f"breaks.txt lists what the release does not promise: {sorted(description.unused_breaks)}")
        head = f"// @generated by `tests/released/describe.py {args.version} {args.commit}`\n\n"
        folder.mkdir(exist_ok=True)
        earlier = [EarlierItems(text) for text in earlier_files("items.rs", args.version)]
        (folder / "items.rs").write_text(head + description.text(earlier))
        (folder / "programs.rs").write_text(head + programs_text(release, source, args.version, edits))


if __name__ == "__main__":
    main()
