/** Declares a command's arguments and options as data, from which both their parser and their types follow. */

import { Argument, type Command, Option } from 'commander';

interface ValueSpec {
  readonly help: string;
  /** For a repeatable option, `previous` is the value so far. @throws InvalidArgumentError */
  readonly parse?: (text: string, previous: never) => unknown;
  readonly choices?: readonly string[];
  readonly default?: unknown;
  /** How the help shows the default. */
  readonly defaultText?: string;
}

interface OptionSpec extends ValueSpec {
  readonly required?: true;
  /** The options that cannot be given with this one, by their names in the flags. */
  readonly conflicts?: readonly string[];
  /** Its heading in the help. */
  readonly group?: string;
}

/** By their spelling in the help, such as `--reason <text>`, and in its order. A string is the help of a plain option. */
export type Options = Readonly<Record<string, string | OptionSpec>>;

/** By their spelling in the help, such as `<key>`, `[file]` or `<keys...>`. */
export type Arguments = Readonly<Record<string, string | ValueSpec>>;

type CamelCase<Name> = Name extends `${infer First}-${infer Rest}`
  ? `${First}${Capitalize<CamelCase<Rest>>}`
  : Name;
type FirstWord<Text> = Text extends `${infer Word} ${string}` ? Word : Text;
type Negative = `no-${string}`;
type Positive<Name> = Name extends `no-${infer Rest}` ? Rest : Name;
type FlagName<Spelling> = Spelling extends `${string}--${infer Rest}`
  ? CamelCase<Positive<FirstWord<Rest>>> & string
  : never;

type WordOf<Spec> = Spec extends { choices: readonly (infer Choice)[] } ? Choice : string;
type WordsOf<Spelling, Spec> = Spelling extends `${string}...${'>' | ']'}`
  ? readonly WordOf<Spec>[]
  : WordOf<Spec>;
type ValueOf<Spelling, Spec> = Spec extends { parse: (...args: never[]) => infer Value }
  ? Value
  : WordsOf<Spelling, Spec>;

/** An option such as `--since [time]` is true if it is given without a value. */
type WithoutValue<Spelling> = Spelling extends `${string}]` ? true : never;
type FlagValue<Spelling, Spec> = Spelling extends `${string}${'>' | ']'}`
  ? ValueOf<Spelling, Spec> | WithoutValue<Spelling>
  : boolean;

type AlwaysSet<O> =
  | { [K in keyof O]: O[K] extends { required: true } | { default: unknown } ? K : never }[keyof O]
  | Extract<keyof O, `--${Negative}`>;

/** The parsed options: `--key-version <n>` becomes `keyVersion`, and `--no-wait` becomes `wait`. */
export type FlagsOf<O> = { readonly [K in AlwaysSet<O> as FlagName<K>]: FlagValue<K, O[K]> } & {
  readonly [K in Exclude<keyof O, AlwaysSet<O>> as FlagName<K>]?: FlagValue<K, O[K]>;
};

type WithoutDots<Name> = Name extends `${infer Stem}...` ? Stem : Name;
type ArgumentName<Spelling> = Spelling extends `<${infer Name}>` | `[${infer Name}]`
  ? CamelCase<WithoutDots<Name>> & string
  : never;
type WithoutDefault<Spec> = Spec extends { default: unknown } ? never : undefined;
type IfOmitted<Spelling, Spec> = Spelling extends `<${string}` | `${string}...]`
  ? never
  : WithoutDefault<Spec>;

/** The parsed arguments: `<key-name>` becomes `keyName`. An omitted `[keys...]` is empty. */
export type ArgumentsOf<A> = {
  readonly [K in keyof A as ArgumentName<K>]: ValueOf<K, A[K]> | IfOmitted<K, A[K]>;
};

export function addOptions(command: Command, options: Options): Command {
  for (const [spelling, given] of Object.entries(options)) {
    const spec: OptionSpec = typeof given === 'string' ? { help: given } : given;
    const option = new Option(spelling, spec.help).makeOptionMandatory(spec.required === true);
    if (spec.conflicts !== undefined) option.conflicts([...spec.conflicts]);
    if (spec.group !== undefined) option.helpGroup(spec.group);
    describeValue(option, spec);
    command.addOption(option);
  }
  return command;
}

export function addArguments(command: Command, declared: Arguments): void {
  for (const [spelling, given] of Object.entries(declared)) {
    const spec: ValueSpec = typeof given === 'string' ? { help: given } : given;
    const argument = new Argument(spelling, spec.help);
    describeValue(argument, spec);
    command.addArgument(argument);
  }
}

function describeValue(target: Option | Argument, spec: ValueSpec): void {
  if (spec.choices !== undefined) target.choices(spec.choices);
  if (spec.parse !== undefined) target.argParser(spec.parse as (text: string, previous: unknown) => unknown);
  if (spec.default !== undefined) target.default(spec.default, spec.defaultText);
}

/** Call it once the command line is parsed. */
export function argumentsOf({ registeredArguments, processedArgs }: Command): Record<string, unknown> {
  const names = registeredArguments.map((argument) =>
    argument.name().replace(/-(.)/g, (_, letter: string) => letter.toUpperCase()),
  );
  return Object.fromEntries(names.map((name, index) => [name, processedArgs[index]]));
}
