/**
 * Lists the public names of the Go, Java and Python libraries, as `subject: name`. It reads their formatted sources, so
 * it needs no toolchain. It sees the parameter types of Java and the parameter names of Python, and no other types.
 */

import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

const CLIENTS = join(import.meta.dirname, '../../deploy/clients');

/** Leaves out generated code, which contract.ts covers. */
export function libraryItems(): readonly string[] {
  return [
    ...sources('go/**/*.go').flatMap((source) => [...goItems(source)]),
    ...sources('java/src/main/java/lastmile/client/*.java').flatMap((source) => [...javaItems(source)]),
    ...pythonItems(sources('python/src/lastmile/*.py').join('\n')),
  ];
}

function sources(pattern: string): string[] {
  const files = globSync(pattern, { cwd: CLIENTS, exclude: ['**/*_test.go', 'go/lastmilev1/**'] });
  return files.map((file) => readFileSync(join(CLIENTS, file), 'utf8'));
}

/** Returns the first group of each match. */
function captures(text: string, pattern: RegExp): string[] {
  return Array.from(text.matchAll(pattern), ([, group]) => group);
}

function* goItems(source: string): Generator<string> {
  const subject = `go ${captures(source, /^package (\w+)/gm)[0]}`;
  const members = (block: string) => captures(block, /^\t([A-Z]\w*)/gm);
  for (const name of captures(source, /^(?:func|type|const|var) ([A-Z]\w*)/gm)) yield `${subject}: ${name}`;
  for (const name of captures(source, /^(?:const|var) \($(.*?)^\)/gms).flatMap(members))
    yield `${subject}: ${name}`;
  for (const [, type, method] of source.matchAll(/^func \((?:\w+ )?\*?([A-Z]\w*)\) ([A-Z]\w*)/gm))
    yield `${subject}.${type}: ${method}`;
  for (const [, type, block] of source.matchAll(/^type ([A-Z]\w*) (?:struct|interface) \{$(.*?)^\}/gms))
    for (const name of members(block)) yield `${subject}.${type}: ${name}`;
}

function* javaItems(source: string): Generator<string> {
  const code = source.replaceAll(/^ *\/\*.*?\*\//gms, '');
  const [type] = captures(code, /^public (?:\w+ )*?(?:class|interface|enum|record) (\w+)/gm);
  if (type === undefined) return;
  yield `java lastmile.client: ${type}`;
  const parameterName = / (\w+)(?=,|$)/g;
  for (const [, prefix, name, parameters] of code.matchAll(/^ +public ([^(={]*?)(\w+)\(([^)]*)\)/gm)) {
    // Every object has it.
    if (name === 'toString') continue;
    yield `java ${type}: ${name}(${parameters.replaceAll(parameterName, '').replaceAll(/\s/g, '')})`;
    if (prefix !== 'record ') continue;
    for (const component of captures(parameters, parameterName)) yield `java ${type}.${name}: ${component}`;
  }
  for (const [, name, block] of code.matchAll(/^ +public enum (\w+) \{([^;}]*)/gm))
    for (const constant of captures(block, /(\w+)/g)) yield `java ${type}.${name}: ${constant}`;
}

function* pythonItems(source: string): Generator<string> {
  const code = source.replaceAll(/""".*?"""/gs, '');
  const exported = captures(code, /^__all__ = \[(.*?)\]/gms).flatMap((list) => captures(list, /"(\w+)"/g));
  for (const name of exported) yield `python lastmile: ${name}`;
  for (const block of code.split(/^(?=class |def )/m)) {
    const [, kind, name] = /^(class|def) (\w+)/.exec(block) ?? [];
    if (!exported.includes(name)) continue;
    if (kind === 'def') {
      yield* pythonFunctions('python lastmile', block.matchAll(/^def (\w+)\((.*?)\) ->/gs));
      continue;
    }
    for (const attribute of captures(block, /^(?: {4}| {8}self\.)([a-z]\w*)(?::| =) /gm))
      yield `python ${name}: ${attribute}`;
    // `connect` calls the constructor of `Client`, with private types.
    const methods = block.matchAll(/^ {4}(?:async )?def ([a-z]\w*|__\w+__)\((.*?)\) ->/gms);
    yield* pythonFunctions(
      `python ${name}`,
      methods.filter(([, method]) => `${name}.${method}` !== 'Client.__init__'),
    );
  }
}

function* pythonFunctions(subject: string, definitions: Iterable<RegExpExecArray>): Generator<string> {
  for (const [, name, parameters] of definitions) {
    yield `${subject}: ${name}`;
    for (const parameter of captures(parameters, /(?<![*\w])([a-z]\w*):/g))
      yield `${subject}.${name}: ${parameter}`;
  }
}
