/** Extracts the commands that a source file's messages suggest, with or without broker/base/command-hint.ts. */

import { VERBS } from './lastmile-program.ts';
import { withoutComments } from './source-files.ts';

export interface Advice {
  /** Complete command lines. `{}` marks a value that is filled in at run time. */
  readonly lines: readonly string[];
  /** Commands that are only mentioned, and may be incomplete. */
  readonly names: readonly string[];
  /** The first words of commands that bypass the hint helpers. */
  readonly strays: readonly string[];
  readonly options: readonly string[];
  /** The options that are not part of a command from the hint helpers. */
  readonly bareOptions: readonly string[];
}

const TAGGED = /(?<![.\w'])(?:lastmile|lastmileLine)`([^`]*)`/g;
/** `--steps.left < 0` is a decrement, and no option. */
const OPTION = /(?<![\w-])--(?![\w.]+ < 0\b)[a-z][a-z0-9-]+/g;
const NAMED = /\b(?:commandName|mention)\('([^']*)'\)/g;
/** Examples in `--help` and in files that `init` writes. Other tests check them in their rendered form. */
const EXAMPLE = /(?:\\n|^) {2}(?:(?:[^\n\\]|\\')*\| )?lastmile [^\n\\]*|^#.* {2,}lastmile .*$/gm;
/** The examples of a command that the runner declares. */
const EXAMPLES = /\bexamples: \[(?:.*\],$|[\s\S]*?^ *\],$)/gm;
/** The label that identifies the objects that `doctor` creates on a token. */
const LABEL = /'lastmile doctor(, associated data)?'|"lastmile doctor"/g;
const TOP: ReadonlySet<string> = new Set(VERBS.map(({ path }) => path.split(' ')[0]!));

export function adviceIn(source: string): Advice {
  const code = withoutComments(source);
  const rest = code
    .replace(EXAMPLES, '')
    .replace(TAGGED, '')
    .replace(NAMED, '')
    .replace(EXAMPLE, '')
    .replace(LABEL, '');
  return {
    lines: [...code.matchAll(TAGGED)].map((match) => `lastmile ${match[1]!.replace(/\$\{[^}]*\}/g, '{}')}`),
    names: [
      ...[...code.matchAll(NAMED)].map((match) => `lastmile ${match[1]}`),
      ...[...rest.matchAll(/`([a-z-]+ [^`\\$]*--[^`\\$]*)\\?`/g)]
        .filter((match) => TOP.has(match[1]!.split(' ')[0]!))
        .map((match) => `lastmile ${match[1]}`),
    ],
    strays: [...rest.matchAll(/\blastmile ([a-z-]+)/g)]
      .filter((match) => TOP.has(match[1]!))
      .map(([stray]) => stray),
    options: code.match(OPTION) ?? [],
    bareOptions: rest.match(OPTION) ?? [],
  };
}
