/** Loads only the subcommand that was typed, for a command whose subcommands need much different code. */

import type { Command } from 'commander';
import type { CliContext } from './context.ts';

/** The names and aliases of the subcommands that one function adds, and the loader of that function. */
export type Subcommands = readonly [
  names: readonly string[],
  load: () => Promise<(parent: Command, context: CliContext) => void>,
];

/** Adds all subcommands, in order, unless `typed` names one. Help and suggestions then see them all. */
export async function addSubcommands(
  parent: Command,
  context: CliContext,
  all: readonly Subcommands[],
  typed: string | undefined,
): Promise<void> {
  const named = all.find(([names]) => names.includes(typed ?? ''));
  for (const [, load] of named === undefined ? all : [named]) (await load())(parent, context);
}
