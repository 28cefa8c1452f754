/** Defines `lastmile keys prepare`, `keys uses` and the commands that change a key version's state. */

import type { Command } from 'commander';
import { claimOf, verdictOf } from '../../../audit/history/verdict.ts';
import { lastmile } from '../../../base/command-hint.ts';
import type { AdminMethod } from '../../../base/methods.ts';
import { KEY_GENERATION_SECONDS } from '../../../base/methods.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { requireComplete } from '../../investigation/query/gap-output.ts';
import { ALSO, LIVE_HISTORY, withHistory } from '../../investigation/query/open-history.ts';
import { CONTROL } from '../../runner/connections.ts';
import { changeEach, EACH_OUTCOME } from '../../runner/each-subject.ts';
import { commandsOf } from '../../runner/runner.ts';
import { REASON } from '../../shared/common-options.ts';
import type { CliContext } from '../../shared/context.ts';
import { printable } from '../../shared/output.ts';
import { recoveryText } from '../../shared/theft-steps.ts';
import { INHERITED, NEXT_SETTINGS, nextSettingsOf, reportPlacement } from './key-settings.ts';
import { fetchKeyUses, usesText } from './key-uses.ts';

interface StateCommand {
  readonly method: Exclude<
    Extract<AdminMethod, `${string}KeyVersion`>,
    'PrepareKeyVersion' | 'DestroyKeyVersion' | 'BindKeyVersion'
  >;
  readonly description: string;
  readonly example: string;
  readonly outcome: (id: string, stillDecrypts: boolean, state: string) => string;
  /** Help text for `--still-decrypt`. Undefined if the command does not have that option. */
  readonly stillDecrypt?: string;
}

const STATE_COMMANDS: Readonly<Record<string, StateCommand>> = {
  activate: {
    method: 'ActivateKeyVersion',
    description:
      'Activate a prepared key version. It becomes the default for requests that pin no version. The previous version stays active for requests that pin it, and for verification.',
    example: `payments/jwt@2 --reason 'all verifiers have it'`,
    outcome: (id) => `${id} is now the default version`,
  },
  suspend: {
    method: 'SuspendKeyVersion',
    description:
      'Temporarily disable a key version. It may be active or deactivated. It leaves every key set, but a verifier with its own copy of the public key still accepts it. A CA version still signs its CRL while another version is active; freeze the key to stop that.',
    example: `payments/jwt@2 --reason 'ticket 4711'`,
    outcome: (id) =>
      `${id} is suspended; to enable it again, run ${lastmile`keys resume ${id} --reason '…'`}`,
  },
  resume: {
    method: 'ResumeKeyVersion',
    description:
      'Resume a suspended, held or rolled-back key version, or cancel its retirement or scheduled destruction. A version that was deactivated stays so.',
    example: `payments/jwt@2 --reason 'ticket 4711: nothing found'`,
    outcome: resumedText,
    stillDecrypt: 'allow a compromised version to decrypt its existing ciphertexts, and nothing else',
  },
  deactivate: {
    method: 'DeactivateKeyVersion',
    description:
      'Permanently stop a key version from signing or encrypting. It can still verify and decrypt.',
    example: `payments/jwt@1 --reason 'replaced by version 2'`,
    outcome: (id) => `${id} is deactivated; it can only verify and decrypt`,
  },
  compromise: {
    method: 'CompromiseKeyVersion',
    description:
      'Mark a key version as compromised. This disables it immediately and permanently, and rejects queued requests too. Then prints a summary of its past uses and, for an encryption key, the commands that protect its data again.',
    example: `payments/jwt@1 billing/invoices@1 --since 30d --reason 'incident 12'`,
    stillDecrypt: 'keep allowing decryption, so that its ciphertexts can be re-encrypted',
    outcome: (id, stillDecrypts) =>
      `${id} ${stillDecrypts ? 'can only decrypt its existing ciphertexts' : 'is permanently disabled'}`,
  },
};

function resumedText(id: string, stillDecrypts: boolean, state: string): string {
  if (stillDecrypts) return `${id} can decrypt its existing ciphertexts again`;
  if (state.startsWith('compromised')) return `${id} will not be destroyed, and remains ${printable(state)}`;
  if (state.startsWith('deactivated')) {
    return `${id} is resumed as ${printable(state)}; it can only verify and decrypt`;
  }
  return `${id} is resumed`;
}

const SINCE = {
  '--since <time>':
    'count uses since this time: RFC 3339, or an age such as 2h or 7d (default: since activation)',
} as const;

export function addKeyLifecycle(keys: Command, context: CliContext): void {
  addPrepare(keys, context);
  addConfirm(keys, context);
  for (const [name, verb] of Object.entries(STATE_COMMANDS)) addStateCommand(keys, context, name, verb);
  addUses(keys, context);
}

function addConfirm(keys: Command, context: CliContext): void {
  commandsOf(keys, context)('confirm', {
    description:
      "Confirm that a rotation's next version has its certificate or is distributed. The rotation then activates it after the overlap. For keys with `rotation.needs`.",
    arguments: { '<key@version...>': 'key versions, such as web/tls@2' },
    options: REASON,
    examples: ["lastmile keys confirm web/tls@2 --reason 'certificate installed'"],
    connection: CONTROL,
    run: (client, input) =>
      changeEach(input, input.args['key@version'], {
        async change(id) {
          const named = parseKeyVersionArgument(id);
          return {
            ...named,
            ...(await client.admin('ConfirmRotation', { ...named, reason: input.flags.reason })),
          };
        },
        line: ({ key, version }) =>
          `${printable(key)}@${version} is confirmed; ${lastmile`keys rotation list`} shows any other wait`,
      }),
    ...EACH_OUTCOME,
  });
}

function addUses(keys: Command, context: CliContext): void {
  commandsOf(keys, context)('uses', {
    description:
      "Count a key version's uses by workload and operation. Counts come from the audit log. Exits with code 5 if the period begins before the log does, or a former cluster member's log is missing. For auditors.",
    arguments: { '<key@version...>': 'key versions, such as payments/jwt@1' },
    options: { ...SINCE, ...ALSO },
    examples: ['lastmile keys uses payments/jwt@1 --since 30d'],
    connection: LIVE_HISTORY,
    run: ({ history }, input) =>
      changeEach(input, input.args['key@version'], {
        change: (id) => fetchKeyUses(history, parseKeyVersionArgument(id), input.flags.since),
        line: usesText,
      }),
    json: EACH_OUTCOME.json,
    verdict(outcomes) {
      EACH_OUTCOME.verdict(outcomes);
      requireComplete(
        outcomes.changed.flatMap(({ gaps, totals }) => verdictOf(gaps, claimOf(totals.length)).blocking),
      );
    },
  });
}

function addPrepare(keys: Command, context: CliContext): void {
  commandsOf(keys, context)('prepare', {
    description:
      "Create a key's next version without activating it. Its public key is published, but it signs nothing until it is activated. For operators.",
    arguments: { '<key>': 'key name' },
    options: { ...REASON, ...NEXT_SETTINGS },
    notes: INHERITED,
    examples: ["lastmile keys prepare payments/statements --reason 'a year old'"],
    connection: CONTROL,
    timeoutSeconds: KEY_GENERATION_SECONDS,
    async run(client, { args: { key }, flags }) {
      const settings = nextSettingsOf({ ...flags, token: [] });
      const request = { ...settings, key, tokens: flags.token, reason: flags.reason };
      const result = await client.admin('PrepareKeyVersion', request);
      if (result.version !== null) await reportPlacement(context, result.version, result.soleToken);
      return result;
    },
    json: ({ version, log }) => ({ version, log }),
    text({ version }, { args: { key } }) {
      const id = `${key}@${version?.version}`;
      const publicKeys = version?.publicKeys ?? 0;
      const number = String(version?.version);
      const fetch =
        publicKeys > 1
          ? lastmile`public-key ${key} --key-version ${number} --format jwks`
          : lastmile`public-key ${key} --key-version ${number}`;
      const when = publicKeys > 0 ? `Once every verifier has its public key (${fetch})` : 'To start using it';
      return `${printable(id)} was created and passed its self-test, but is not active yet. ${when}, run ${lastmile`keys activate ${id} --reason '…'`}\n`;
    },
  });
}

/** Describes the key's default version, unless that is the version that the command changed. */
function defaultVersionText(
  { key, version }: { readonly key: string; readonly version: number },
  active: number,
): string {
  if (active === version) return '';
  return active === 0
    ? `\n${key} has no active version and cannot sign or encrypt; check for a pending one with ${lastmile`keys rotation list`}, or create one with ${lastmile`keys rotate ${key} --reason '…'`}`
    : `; the default version is ${active}`;
}

function addStateCommand(keys: Command, context: CliContext, name: string, verb: StateCommand): void {
  commandsOf(keys, context)(name, {
    description: `${verb.description} For operators.`,
    arguments: { '<key@version...>': 'key versions, such as payments/jwt@2' },
    options: {
      ...REASON,
      ...(name === 'compromise' && SINCE),
      ...(verb.stillDecrypt !== undefined && { '--still-decrypt': verb.stillDecrypt }),
    },
    examples: [`lastmile keys ${name} ${verb.example}`],
    connection: CONTROL,
    prepare: ({ args }) => distinctVersions(args['key@version']),
    run(client, input) {
      const { flags } = input;
      const stillDecrypt = flags.stillDecrypt === true;
      const settings = { reason: flags.reason, ...(stillDecrypt && { stillDecrypt }) };
      const uses = {
        name: 'uses',
        ask: (_outcome: unknown, id: string) =>
          withHistory(input.context, { ...flags, skipsArchives: true }, undefined, ({ history }) =>
            fetchKeyUses(history, parseKeyVersionArgument(id), flags.since),
          ),
        textOf: usesText,
        later: (id: string) => lastmile`keys uses ${id}`,
      };
      return changeEach(input, input.prepared, {
        change: (id) => client.admin(verb.method, { ...parseKeyVersionArgument(id), ...settings }),
        line: ({ version, active }, id) =>
          verb.outcome(id.replace('#', '@'), stillDecrypt, version?.state ?? '') +
          defaultVersionText(parseKeyVersionArgument(id), active),
        followUp: name === 'compromise' ? uses : undefined,
      });
    },
    text: ({ changed }, { flags }) =>
      recoveryText(
        changed.filter((response) => 'recovery' in response),
        flags.reason,
      ),
    ...EACH_OUTCOME,
  });
}

/** Checks every argument before the first one is sent. @throws CliError if one names no version */
export function distinctVersions(ids: readonly string[]): string[] {
  for (const id of ids) parseKeyVersionArgument(id);
  return [...new Set(ids)];
}

/** Parses `payments/jwt@2`, and also `payments/jwt#2`, the form that the audit log and `keys list` use. */
export function parseKeyVersionArgument(text: string): { readonly key: string; readonly version: number } {
  const [, key, version] = /^([\w./-]+)[@#]([1-9]\d{0,8})$/.exec(text) ?? [];
  if (key === undefined)
    throw new CliError(EXIT.usage, `${printable(text)}: include the version, as in payments/jwt@2`);
  return { key, version: Number(version) };
}
