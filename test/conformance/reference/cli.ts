/** Generates the CLI reference from the command definitions. */

import { Command, Help, type Option } from 'commander';
import { CONTEXT_HEADING } from '../../../broker/cli/input/context-options.ts';
import { FILTER_OPTIONS } from '../../../broker/cli/investigation/query/filter-options.ts';
import { EXIT_CODES } from '../../../broker/cli/program.ts';
import { withConnection } from '../../../broker/cli/shared/connection.ts';
import { examplesOf, VERBS, type Verb } from '../lastmile-program.ts';
import { code, table } from './markdown.ts';
import { Repeats } from './repeats.ts';

const optionsOf = (command: Command) => command.options.filter(({ hidden }) => !hidden);
const idOf = ({ flags, description }: Option) => `${flags} ${description}`;
/** The tables have no headings, so the row says what the heading says in `--help`. */
const prefixOf = (option: Option) => (option.helpGroupHeading === CONTEXT_HEADING ? 'request context: ' : '');
/** An option that is not given has no value, which needs no saying. */
const NO_DEFAULT = / \(default: (?:\[\]|none|false)\)$/;
const meaningOf = (option: Option) =>
  prefixOf(option) + new Help().optionDescription(option).replace(NO_DEFAULT, '');
const optionRow = (option: Option) => [code(option.flags), meaningOf(option)];
const textOf = (option: Option) => optionRow(option).join(' ');
const nameOf = ({ flags }: Option) => code(flags.replace(/ [<[].*/, ''));
const linkTo = (path: string) => `[${code(path)}](#${path.replaceAll(' ', '-')})`;

/** Options that several commands take together, and that the page describes before the commands. */
interface OptionSet {
  readonly title: string;
  readonly introduction: string;
  readonly options: readonly Option[];
}

const KEY_USE =
  /^--(request-id|tool|artefact|reason|ticket|statement|statement-subject|wait-for-approval|emergency)\b/;
/** The usage line shows the option, and the introduction says what it is for. */
const AUDITED_REASON = '`--reason <text>` reason to record in the audit log';

function optionsAt(path: string): Option[] {
  const verb = VERBS.find((one) => one.path === path);
  if (verb === undefined) throw new Error(`no command ${path}`);
  return optionsOf(verb.command);
}

const SETS: readonly OptionSet[] = [
  {
    title: 'Key-use options',
    introduction: 'Commands that use a key take these options, or some of them.',
    options: optionsAt('sign').filter(({ flags }) => KEY_USE.test(flags)),
  },
  {
    title: 'Filter options',
    introduction: 'An entry must match all filters. Repeat an option to match any of its values.',
    options: optionsAt('audit query').filter(({ flags }) => flags in FILTER_OPTIONS),
  },
];

/** Returns the options that `set` describes, and a sentence that names them. */
function referenceTo({ title, options }: OptionSet, among: readonly Option[]) {
  const texts = new Set(options.map(textOf));
  const taken = among.filter((option) => texts.has(textOf(option)));
  const link = `[${title.toLowerCase()}](#${title.toLowerCase().replace(' ', '-')})`;
  if (taken.length === options.length) return { taken, line: `Takes all ${link}.\n` };
  return { taken, line: `Of the ${link}: ${taken.map(nameOf).join(', ')}.\n` };
}

/** A command without arguments or required options needs no such line. */
function usageOf({ path, command, isGroup }: Verb): string[] {
  const required = optionsOf(command).flatMap(({ mandatory, flags }) => (mandatory ? flags : []));
  const usage = [path, ...required, command.usage()].join(' ');
  return isGroup || usage === `${path} [options]` ? [] : [`Usage: ${code(usage)}\n`];
}

export function cliPage(): string {
  const verbs = VERBS.filter(({ path, command }) => path.split(' ').at(-1) === command.name());
  const connected = withConnection(new Command(), { env: {}, cwd: '/' });
  const common = new Set(optionsOf(connected).map(idOf));
  const repeats = new Repeats();
  const section = (verb: Verb) => {
    const { path, command } = verb;
    const options = optionsOf(command).filter(
      (option) => !common.has(idOf(option)) && !(option.mandatory && textOf(option) === AUDITED_REASON),
    );
    const sets = SETS.map((set) => referenceTo(set, options)).filter(({ taken }) => taken.length > 0);
    const others = options.filter((option) => !sets.some(({ taken }) => taken.includes(option)));
    const { own, shared } = repeats.split(path, others, textOf);
    const rows = [
      ...command.registeredArguments.map((argument) => [
        code(argument.name()),
        command.createHelp().argumentDescription(argument),
      ]),
      ...own.map(optionRow),
    ];
    const examples = verb.isGroup ? [] : examplesOf(verb);
    return [
      `${path.includes(' ') ? '###' : '##'} ${path}\n`,
      `${command.description()}\n`,
      ...usageOf(verb),
      ...(rows.length === 0 ? [] : [table(['Argument or option', 'Meaning'], rows)]),
      ...shared.map(([other, same]) => `As for ${linkTo(other)}: ${same.map(nameOf).join(', ')}.\n`),
      ...sets.map(({ line }) => line),
      ...(examples.length === 0 ? [] : [`\`\`\`\n${examples.join('\n')}\n\`\`\`\n`]),
    ].join('\n');
  };
  const setSection = ({ title, introduction, options }: OptionSet) =>
    `## ${title}\n\n${introduction}\n\n${table(['Option', 'Meaning'], options.map(optionRow))}`;
  const top = verbs.filter(({ path }) => !path.includes(' '));
  return `# CLI reference

Every command takes \`--help\` and \`--json\`. With \`--json\`, errors and warnings go to standard error as one JSON document.
A usage line shows the options that the command requires. A required \`--reason\` is recorded in the audit log.
If several commands share an option, the first of them describes it, and the others list it after "As for".

${table(
  ['Command', 'Purpose'],
  top.map(({ path, command }) => [linkTo(path), command.summary()]),
)}
\`\`\`text${EXIT_CODES}\`\`\`

## Common options

Commands that call a broker take these options. A [client profile](../guides/client-profiles.md) supplies their defaults.

${table(['Option', 'Meaning'], optionsOf(connected).map(optionRow))}
${SETS.map(setSection).join('\n')}
${verbs.map(section).join('\n')}`;
}
