/** Generates the CLI reference from the command definitions. */

import { Command, type Option } from 'commander';
import { CONTEXT_HEADING } from '../../../broker/cli/input/context-options.ts';
import { EXIT_CODES } from '../../../broker/cli/program.ts';
import { withConnection } from '../../../broker/cli/shared/connection.ts';
import { examplesOf, VERBS, type Verb } from '../lastmile-program.ts';
import { code, table } from './markdown.ts';
import { Repeats } from './repeats.ts';

const optionsOf = (command: Command) => command.options.filter(({ hidden }) => !hidden);
const idOf = ({ flags, description }: Option) => `${flags} ${description}`;
/** The tables have no headings, so the row says what the heading says in `--help`. */
const prefixOf = (option: Option) => (option.helpGroupHeading === CONTEXT_HEADING ? 'request context: ' : '');
const optionRow = (command: Command, option: Option) => [
  code(option.flags),
  `${option.mandatory ? '(required) ' : ''}${prefixOf(option)}${command.createHelp().optionDescription(option)}`,
];
const nameOf = ({ flags }: Option) => code(flags.replace(/ [<[].*/, ''));
const linkTo = (path: string) => `[${code(path)}](#${path.replaceAll(' ', '-')})`;

export function cliPage(): string {
  const verbs = VERBS.filter(({ path, command }) => path.split(' ').at(-1) === command.name());
  const connected = withConnection(new Command(), { env: {}, cwd: '/' });
  const common = new Set(optionsOf(connected).map(idOf));
  const repeats = new Repeats();
  const section = (verb: Verb) => {
    const { path, command } = verb;
    const options = optionsOf(command).filter((option) => !common.has(idOf(option)));
    const optional = options.filter(({ mandatory }) => !mandatory);
    const { own, shared } = repeats.split(path, optional, (option) => optionRow(command, option).join(' '));
    const rows = [
      ...command.registeredArguments.map((argument) => [
        code(argument.name()),
        command.createHelp().argumentDescription(argument),
      ]),
      ...options
        .filter((option) => option.mandatory || own.includes(option))
        .map((option) => optionRow(command, option)),
    ];
    const examples = verb.isGroup ? [] : examplesOf(verb);
    return [
      `${path.includes(' ') ? '###' : '##'} ${path}\n`,
      `${command.description()}\n`,
      ...(verb.isGroup ? [] : [`Usage: ${code(`${path} ${command.usage()}`)}\n`]),
      ...(rows.length === 0 ? [] : [table(['Argument or option', 'Meaning'], rows)]),
      ...shared.map(([other, same]) => `As for ${linkTo(other)}: ${same.map(nameOf).join(', ')}.\n`),
      ...(examples.length === 0 ? [] : [`\`\`\`\n${examples.join('\n')}\n\`\`\`\n`]),
    ].join('\n');
  };
  const top = verbs.filter(({ path }) => !path.includes(' '));
  return `# CLI reference

Every command takes \`--help\` and \`--json\`. With \`--json\`, errors and warnings go to standard error as one JSON document.
If several commands share an option, the first of them describes it, and the others list it after "As for".

${table(
  ['Command', 'Purpose'],
  top.map(({ path, command }) => [linkTo(path), command.summary()]),
)}
\`\`\`text${EXIT_CODES}\`\`\`

## Common options

Commands that call a broker take these options. A [client profile](../guides/client-profiles.md) supplies their defaults.

${table(
  ['Option', 'Meaning'],
  optionsOf(connected).map((option) => optionRow(connected, option)),
)}
${verbs.map(section).join('\n')}`;
}
