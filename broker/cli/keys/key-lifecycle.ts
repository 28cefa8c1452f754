/** Defines `lastmile keys prepare`, `keys uses` and the commands that change a key version's state. */

import type { Command } from 'commander';
import type { Gap } from '../../audit/query/completeness.ts';
import { lastmile } from '../../common/command-hint.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import type { AdminMethod } from '../../proto/methods.ts';
import { requireComplete } from '../audit/query/completeness.ts';
import { collect } from '../input/arguments.ts';
import { atControl, type ConnectionFlags, withConnection } from '../shared/connection.ts';
import type { CliContext } from '../shared/context.ts';
import { eachOf } from '../shared/each-of.ts';
import { json, printable, write } from '../shared/output.ts';
import { usesOf, usesText } from './key-uses.ts';
import { type NextAlgorithmFlags, withNextAlgorithm } from './next-algorithm.ts';

interface Verb {
  readonly method: Exclude<
    Extract<AdminMethod, `${string}KeyVersion`>,
    'PrepareKeyVersion' | 'DestroyKeyVersion' | 'BindKeyVersion'
  >;
  readonly description: string;
  readonly example: string;
  /** Returns the message to print on success. */
  readonly outcome: (id: string, stillDecrypts: boolean, state: string) => string;
  /** Help text for `--still-decrypt`. Undefined if the command does not have that option. */
  readonly stillDecrypt?: string;
}

const VERBS: Readonly<Record<string, Verb>> = {
  activate: {
    method: 'ActivateKeyVersion',
    description:
      'Uses a prepared version from now on, for everybody who names none. The one before stays active for who names it, and verifies.',
    example: `payments/jwt@2 --reason 'all verifiers have it'`,
    outcome: (id) => `${id} is used from now on`,
  },
  suspend: {
    method: 'SuspendKeyVersion',
    description:
      'Temporarily disables a version. A CA version still signs its CRL while another version is active; freeze the key to stop that.',
    example: `payments/jwt@2 --reason 'ticket 4711'`,
    outcome: (id) => `${id} serves no request until ${lastmile`keys resume ${id} --reason '…'`}`,
  },
  resume: {
    method: 'ResumeKeyVersion',
    description: 'Uses a suspended version again, or takes back one that is to be destroyed.',
    example: `payments/jwt@2 --reason 'ticket 4711: nothing found'`,
    outcome: (id, stillDecrypts, state) =>
      stillDecrypts
        ? `${id} decrypts again what it has encrypted`
        : /^(deactivated|compromised)/.test(state)
          ? `${id} is not destroyed, and ${printable(state)} as before`
          : `${id} is used again`,
    stillDecrypt: 'of a compromised version: decrypt what it has encrypted, and nothing else',
  },
  deactivate: {
    method: 'DeactivateKeyVersion',
    description:
      'Makes nothing new with a version, for good. It still verifies and decrypts what it has made.',
    example: `payments/jwt@1 --reason 'replaced by version 2'`,
    outcome: (id) => `${id} makes nothing new; it still verifies and decrypts what it has made`,
  },
  compromise: {
    method: 'CompromiseKeyVersion',
    description:
      'Uses a version for nothing more, at once and for good: somebody else may have it. What is waiting is refused too. Then prints what it was used for.',
    example: `payments/jwt@1 billing/invoices@1 --since 30d --reason 'incident 12'`,
    stillDecrypt: 'go on decrypting what it has encrypted, until that is encrypted anew',
    outcome: (id, stillDecrypts) =>
      `${id} ${stillDecrypts ? 'decrypts what it has encrypted, and is used for nothing else' : 'is used for nothing more'}`,
  },
};

interface VerbFlags extends ConnectionFlags {
  readonly reason: string;
  readonly stillDecrypt?: boolean;
  readonly since?: string;
}

const SINCE = [
  '--since <time>',
  'count its uses from then on: RFC 3339, or how long ago (2h, 7d); default since its activation',
] as const;

export function addKeyLifecycle(keys: Command, context: CliContext): void {
  addPrepare(keys, context);
  for (const [name, verb] of Object.entries(VERBS)) addVerb(keys, context, name, verb);
  addUses(keys, context);
}

function addUses(keys: Command, context: CliContext): void {
  const command = keys
    .command('uses')
    .description(
      'What a version was used for: totals by workload and operation, counted from the log. For auditors. Exit code 5 when the period reaches back before the start of the log.',
    )
    .argument('<key@version...>', 'one or several, such as payments/jwt@1')
    .option(...SINCE)
    .addHelpText('after', '\nExample:\n  lastmile keys uses payments/jwt@1 --since 30d\n')
    .action(async (ids: readonly string[], flags: ConnectionFlags & { readonly since?: string }) => {
      const gaps: Gap[] = [];
      await atControl(context, flags, (client) =>
        eachOf(
          context,
          flags.json === true,
          ids,
          async (id) => {
            const uses = await usesOf(client, versionOfKey(id), flags.since);
            gaps.push(...uses.gaps);
            return uses;
          },
          usesText,
        ),
      );
      requireComplete(gaps);
    });
  withConnection(command, context);
}

function addPrepare(keys: Command, context: CliContext): void {
  const command = keys
    .command('prepare')
    .description(
      'Makes the next version of a key, with the settings of the newest one. Its public half is handed out, and nothing is signed with it before it is activated. For operators.',
    )
    .argument('<key>', 'key name')
    .option('--token <name>', 'where; repeat for several; default where the newest one is', collect, [])
    .requiredOption('--reason <text>', 'goes into the log')
    .addHelpText('after', `\nExample:\n  lastmile keys prepare payments/statements --reason 'a year old'\n`)
    .action(
      async (
        key: string,
        flags: ConnectionFlags &
          NextAlgorithmFlags & { readonly token: readonly string[]; readonly reason: string },
      ) => {
        const { reason, algorithm, verifiersChecked, overruleWorkloads } = flags;
        const { version, log } = await atControl(context, flags, (client) =>
          client.admin('PrepareKeyVersion', {
            key,
            tokens: [...flags.token],
            reason,
            algorithm,
            verifiersChecked,
            overruleWorkloads,
          }),
        );
        const id = `${key}@${version?.version}`;
        await write(
          context.stdout,
          flags.json === true
            ? json({ version, log })
            : `${printable(id)} is made and proven, and used for nothing yet. Once every verifier has its public half (${lastmile`public-key ${key} --key-version ${String(version?.version)}`}): ${lastmile`keys activate ${id} --reason '…'`}\n`,
        );
      },
    );
  withNextAlgorithm(command);
  withConnection(command, context);
}

/** Describes the key's default version, unless that is the version that the command changed. */
function successor(
  { key, version }: { readonly key: string; readonly version: number },
  active: number,
): string {
  if (active === version) return '';
  return active === 0
    ? `\nnothing is made with ${key} now: no version of it is active; ${lastmile`keys rotation list`} says whether another one is coming, and ${lastmile`keys rotate ${key} --reason '…'`} makes one`
    : `; whoever names no version uses version ${active}`;
}

function addVerb(keys: Command, context: CliContext, name: string, verb: Verb): void {
  const command = keys
    .command(name)
    .description(`${verb.description} For operators.`)
    .argument('<key@version...>', 'one or several, such as payments/jwt@2')
    .requiredOption('--reason <text>', 'goes into the log')
    .addHelpText('after', `\nExample:\n  lastmile keys ${name} ${verb.example}\n`)
    .action(async (ids: readonly string[], flags: VerbFlags) => {
      const stillDecrypt = flags.stillDecrypt === true;
      const wanted = new Map(ids.map((id) => [id, versionOfKey(id)]));
      await atControl(context, flags, (client) =>
        eachOf(
          context,
          flags.json === true,
          [...wanted.keys()],
          (id) =>
            client.admin(verb.method, {
              ...wanted.get(id)!,
              reason: flags.reason,
              ...(stillDecrypt ? { stillDecrypt } : {}),
            }),
          ({ version, active }, id) =>
            `${verb.outcome(id.replace('#', '@'), stillDecrypt, version?.state ?? '')}${successor(wanted.get(id)!, active)}`,
          name === 'compromise'
            ? {
                name: 'uses',
                ask: (_outcome, id) => usesOf(client, wanted.get(id)!, flags.since),
                textOf: usesText,
                later: (id) => lastmile`keys uses ${id}`,
              }
            : undefined,
        ),
      );
    });
  if (name === 'compromise') command.option(...SINCE);
  if (verb.stillDecrypt !== undefined) command.option('--still-decrypt', verb.stillDecrypt);
  withConnection(command, context);
}

/** Parses `payments/jwt@2`, and also `payments/jwt#2`, the form that the audit log and `keys list` use. */
export function versionOfKey(text: string): { readonly key: string; readonly version: number } {
  const [, key, version] = /^([\w./-]+)[@#]([1-9]\d{0,8})$/.exec(text) ?? [];
  if (key === undefined)
    throw new CliError(EXIT.usage, `${printable(text)}: name the version too, as in payments/jwt@2`);
  return { key, version: Number(version) };
}
