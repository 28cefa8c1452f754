/** Finds in a source file what its texts tell people to run: by broker/common/command-hint.ts, or past it. */

import { VERBS } from './lastmile-program.ts';
import { withoutComments } from './source-files.ts';

export interface Advice {
  /** To be run as they stand; `{}` is what is filled in at run time. */
  readonly lines: readonly string[];
  /** Commands that are named, and perhaps not whole. */
  readonly names: readonly string[];
  /** The beginnings of commands that are written in another way. */
  readonly strays: readonly string[];
  readonly options: readonly string[];
}

const TAGGED = /(?<![.\w'])(?:lastmile|lastmileLine)`([^`]*)`/g;
const NAMED = /\bcommandName\('([^']*)'\)/g;
/** Lines of `--help` and of files that `init` writes; both are read where people read them. */
const EXAMPLE = /(?:\\n|^) {2}(?:(?:[^\n\\]|\\')*\| )?lastmile [^\n\\]*|^#.* {2,}lastmile .*$/gm;
/** The label of what an examination makes on a token, for whoever finds it there. */
const LABEL = /'lastmile doctor(, associated data)?'|"lastmile doctor"/g;
const TOP: ReadonlySet<string> = new Set(VERBS.map(({ path }) => path.split(' ')[0]!));

export function adviceIn(source: string): Advice {
  const code = withoutComments(source);
  const rest = code.replace(TAGGED, '').replace(NAMED, '').replace(EXAMPLE, '').replace(LABEL, '');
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
    options: [...code.matchAll(/(?<![\w-])--[a-z][a-z0-9-]+/g)].map(([option]) => option),
  };
}
