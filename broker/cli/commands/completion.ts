/** `lastmile completion`: prints a shell completion script, generated from the command tree so that Tab starts no process. */

import { Argument, type Command } from 'commander';
import { jsonOption } from '../shared/common-options.ts';
import type { CliContext, Invocation } from '../shared/context.ts';
import { json, write } from '../shared/output.ts';

/** Maps a command line, such as `lastmile keys create`, to the words that may follow it. */
type Words = readonly (readonly [path: string, subcommands: string, options: string])[];

function wordsOf(command: Command, path: string): Words {
  const help = command.createHelp();
  const subcommands = help.visibleCommands(command).filter((one) => one.name() !== 'help');
  const options = help.visibleOptions(command).flatMap(({ long }) => long ?? []);
  return [
    [path, subcommands.map((one) => one.name()).join(' '), options.join(' ')],
    ...subcommands.flatMap((one) => wordsOf(one, `${path} ${one.name()}`)),
  ];
}

function bash(words: Words): string {
  return `_lastmile() {
  local line=lastmile commands='${words[0]?.[1]}' options='${words[0]?.[2]}' word
  for word in "\${COMP_WORDS[@]:1:$((COMP_CWORD - 1))}"; do
    case "$line $word" in
${words.map(([path, commands, options]) => `      '${path}') commands='${commands}' options='${options}' ;;`).join('\n')}
      *) break ;;
    esac
    line="$line $word"
  done
  word="\${COMP_WORDS[COMP_CWORD]}"
  case "$word" in -*) commands="$options" ;; esac
  COMPREPLY=($(compgen -W "$commands" -- "$word"))
}
complete -o default -F _lastmile lastmile
`;
}

function fish(words: Words): string {
  const lines = words.flatMap(([path, commands, options]) => {
    const when = `complete -c lastmile -n "__lastmile_at '${path}${commands === '' ? '( .*)?' : ''}'"`;
    return [
      `${when} ${options.replaceAll(/(?<=^| )--/g, '-l ')}`,
      ...(commands === '' ? [] : [`${when} -f -a '${commands}'`]),
    ];
  });
  return `function __lastmile_at
  string match -qr -- "^$argv[1]\\$" (string join ' ' -- lastmile (commandline -opc)[2..-1])
end
${lines.join('\n')}
`;
}

const SCRIPTS = {
  bash,
  zsh: (words: Words): string => `autoload -U +X bashcompinit && bashcompinit\n${bash(words)}`,
  fish,
};

export function addCompletion(program: Command, context: CliContext, { wholeProgram }: Invocation): void {
  program
    .command('completion')
    .description(
      'Print a script that completes commands and options. Load it from your shell profile (in zsh, after compinit).',
    )
    .addArgument(new Argument('<shell>', 'the shell to print the script for').choices(Object.keys(SCRIPTS)))
    .addOption(jsonOption())
    .addHelpText(
      'after',
      '\nExamples:\n  lastmile completion bash > ~/.local/share/bash-completion/completions/lastmile\n  lastmile completion fish > ~/.config/fish/completions/lastmile.fish\n',
    )
    .action(async (shell: keyof typeof SCRIPTS, flags: { readonly json?: boolean }) => {
      const script = SCRIPTS[shell](wordsOf(await wholeProgram(), 'lastmile'));
      await write(context.stdout, flags.json === true ? json({ shell, script }) : script);
    });
}
