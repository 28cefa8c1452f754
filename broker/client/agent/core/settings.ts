/** Merges the agent's flags, YAML file and client profile into one set of settings. */

import { dirname, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { UNIT_MS } from '../../../base/duration-units.ts';
import { withJsonMistake, withYamlMistake } from '../../../base/pasted.ts';
import {
  isDocument,
  isMisplacedSecret,
  isPemText,
  NAMES_NO_FILE,
  readSecretFileSync,
  resolvePemSource,
  resolveSecretPath,
  shownName,
  shownPath,
  withoutSecretArguments,
} from '../../../common/text/secret-path.ts';
import { defaultInstance } from '../../default-instance.ts';
import { ProfileError, readProfileFile } from '../../profile/profile-file.ts';

/** An option, which is both the flag `--some-name` and the YAML key `some_name`. */
export interface OptionSpec {
  readonly name: string;
  /** The placeholder in the help. `FILE`, `DIR` and `PATH` are resolved to absolute paths. A switch has none. */
  readonly value?: string;
  readonly help: string;
  /** The flag may be repeated, and the YAML value may be a list. */
  readonly multiple?: boolean;
  readonly default?: string;
  /** The `FILE` may hold a secret, so print its value only through `shownPath`. With `pem`, the value may be PEM text. */
  readonly holds?: 'secret' | 'pem';
}

/** A wrong flag or setting. The agent prints the message and exits 2. */
export class UsageError extends Error {}

type Values = Record<string, readonly string[]>;

/** The client profile's fields that have another name here. */
const PROFILE_NAMES: Readonly<Record<string, string>> = { key: 'private-key', statements: 'statement' };

export class Settings {
  readonly #values: Values;

  constructor(values: Values) {
    this.#values = values;
  }

  list(name: string): readonly string[] {
    return this.#values[name] ?? [];
  }

  /** Returns the files that the settings were read from, and those that they name in any option but `name`. */
  pathsExcept(name: string): string[] {
    const others = Object.entries(this.#values).flatMap(([option, values]) =>
      option === name ? [] : values,
    );
    // Evidence sources are JSON.
    return others.flatMap((value) => value.split('"')).filter((value) => value.startsWith('/'));
  }

  text(name: string): string | undefined {
    return this.list(name).at(-1);
  }

  required(name: string): string {
    return this.text(name) ?? fail(`--${name} is missing`);
  }

  flag(name: string): boolean {
    const text = this.text(name) ?? 'false';
    return text === 'true' || (text !== 'false' && fail(`--${name}: write true or false`));
  }

  count(name: string): number {
    const text = this.required(name);
    return /^[1-9]\d{0,14}$/.test(text) ? Number(text) : fail(`--${name}: give a whole number, 1 or greater`);
  }

  durationMs(name: string): number {
    const text = this.required(name);
    const [, amount, unit = 's'] = /^(\d{1,6})([smhd])?$/.exec(text) ?? [];
    return amount ? Number(amount) * UNIT_MS[unit]! : fail(`--${name}: write it as 90s, 15m or 8h`);
  }
}

function fail(message: string): never {
  throw new UsageError(message);
}

/**
 * Flags override the YAML file, which overrides the client profile.
 *
 * @param accepted the options of this command
 * @param known the options of all commands, so that one file can serve several
 */
export async function readSettings(
  args: readonly string[],
  accepted: readonly OptionSpec[],
  known: readonly OptionSpec[],
  env: NodeJS.ProcessEnv,
): Promise<{ settings: Settings; positionals: readonly string[] }> {
  const { values, positionals } = parseFlags(args, accepted);
  const flags = normalized(values, accepted, '.', 'the command line');
  const config = flags['config']?.at(-1) ?? env['LASTMILE_AGENT_CONFIG'];
  const given = { ...(config ? await readConfig(config, [...accepted, ...known]) : {}), ...flags };
  const name = given['as']?.at(-1) ?? env['LASTMILE_AS'];
  const instance = given['instance']?.at(-1) ?? defaultInstance(env, '.');
  const defaults = accepted.flatMap((spec) => (spec.default ? [[spec.name, [spec.default]]] : []));
  const profile = name ? readProfile(instance, name, accepted) : {};
  return { settings: new Settings({ ...Object.fromEntries(defaults), ...profile, ...given }), positionals };
}

function parseFlags(args: readonly string[], specs: readonly OptionSpec[]): ReturnType<typeof parseArgs> {
  const options = specs.map(({ name, value, multiple = false }) => [
    name,
    { type: value === undefined ? 'boolean' : 'string', multiple },
  ]);
  try {
    return parseArgs({
      args: withPemAttached(args),
      options: Object.fromEntries(options),
      allowPositionals: true,
    });
  } catch (error) {
    return fail(withoutSecretArguments((error as Error).message, args).replace(/\.\s.*/s, ''));
  }
}

/** `parseArgs` takes a separate value that starts with a dash for an option, and would quote a part of it. */
function withPemAttached(args: readonly string[]): string[] {
  const attached: string[] = [];
  for (const word of args) {
    if (attached.includes('--') || !word.startsWith('-----')) attached.push(word);
    else if (isPemText(word) && /^--[a-z-]+$/.test(attached.at(-1) ?? '')) {
      attached.push(`${attached.pop()}=${word}`);
    } else fail('PEM text must follow its option as one argument: put it in quotes');
  }
  return attached;
}

async function readConfig(file: string, specs: readonly OptionSpec[]): Promise<Values> {
  const { parse, YAMLError } = await import('yaml');
  // Every scalar stays text, as on the command line: an ID such as 0123 is not a number.
  const entries = readMapping(file, (text) => {
    try {
      return parse(text, { schema: 'failsafe', logLevel: 'error' });
    } catch (error) {
      // The parser's messages quote the text.
      if (!(error instanceof YAMLError)) throw new Error('not YAML: put text that starts with `*` in quotes');
      const problem = error.code.toLowerCase().replaceAll('_', ' ');
      const place = `line ${error.linePos?.[0].line}, column ${error.linePos?.[0].col}`;
      throw new Error(withYamlMistake(`not YAML: ${problem} at ${place}`, text));
    }
  });
  // A block scalar ends with a newline, which no setting accepts.
  const named = entries.map(([key, value]) => {
    const name = key.replaceAll('_', '-');
    return specs.some((spec) => spec.name === name && name !== 'config')
      ? [name, typeof value === 'string' ? value.trimEnd() : value]
      : fail(withYamlMistake(`${file}: unknown setting \`${shownName(key)}\``, key));
  });
  return { ...normalized(Object.fromEntries(named), specs, dirname(file), file), config: [resolve(file)] };
}

function readProfile(instance: string, name: string, specs: readonly OptionSpec[]): Values {
  const { file, json } = profileFile(instance, name);
  const named = Object.entries(json).map(([key, value]) => [
    PROFILE_NAMES[key] ?? key.replace(/_|(?=[A-Z])/g, '-').toLowerCase(),
    value,
  ]);
  return { ...normalized(Object.fromEntries(named), specs, instance, file), 'profile-file': [file] };
}

function profileFile(instance: string, name: string): ReturnType<typeof readProfileFile> {
  try {
    return readProfileFile(instance, name);
  } catch (error) {
    throw error instanceof ProfileError ? new UsageError(error.message) : error;
  }
}

function readMapping(file: string, parse: (text: string) => unknown): [string, unknown][] {
  let content: unknown;
  try {
    content = parse(readSecretFileSync(file)) ?? {};
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    fail(`cannot read ${shownPath(file)}: ${code ?? message}`);
  }
  if (typeof content !== 'object' || Array.isArray(content)) {
    fail(withYamlMistake(`${file} must be a mapping of settings`, String(content)));
  }
  return Object.entries(content as object);
}

/** Turns every value into a list of strings, and resolves relative paths against `base`. */
function normalized(
  raw: Record<string, unknown>,
  specs: readonly OptionSpec[],
  base: string,
  from: string,
): Values {
  const values: Values = {};
  for (const { name, value: kind = '', multiple, holds } of specs) {
    if (raw[name] === undefined || name in values) continue;
    const wrong = (problem: string): never => fail(`${from}: ${name} ${problem}`);
    if (Array.isArray(raw[name]) && !multiple) wrong('takes one value, not a list');
    values[name] = [raw[name]].flat().map((item) => {
      if (item === '' || item === null) wrong('is empty');
      if (kind === 'JSON') {
        return jsonWithPaths(item, base) ?? wrong(withJsonMistake('must be a JSON object', String(item)));
      }
      if (typeof item === 'object') wrong('must be text, not a mapping');
      if (!/^(FILE|DIR|PATH)$/.test(kind)) return String(item);
      return resolveOption(base, String(item), holds) ?? wrong(NAMES_NO_FILE);
    });
  }
  return values;
}

function resolveOption(base: string, value: string, holds: OptionSpec['holds']): string | undefined {
  if (holds === 'pem') return resolvePemSource(base, value);
  if (isDocument(value) && isMisplacedSecret(base, value)) return undefined;
  return holds === 'secret' ? resolveSecretPath(base, value) : resolve(base, value);
}

function jsonWithPaths(item: unknown, base: string): string | undefined {
  try {
    const object = typeof item === 'string' ? JSON.parse(item) : item;
    const { command } = object ?? {};
    if (Array.isArray(command) && String(command[0]).includes('/')) command[0] = resolve(base, command[0]);
    return JSON.stringify(object, (key, value) =>
      /^path$|File$/.test(key) ? resolvePemSource(base, value) : value,
    );
  } catch {
    return undefined;
  }
}
