/** Implements `lastmile audit verifier-key`, which prints the keys that verify the audit log. */

import type { Command } from 'commander';
import { verifyCheckpoint } from '../../../../audit/tlog/checkpoint.ts';
import { TlogError } from '../../../../audit/tlog/hash.ts';
import { TrustedKeys } from '../../../../audit/tlog/key-list.ts';
import { formatVerifierKey, parseVerifierKey } from '../../../../audit/tlog/note.ts';
import { CliError, EXIT } from '../../../../common/errors/cli-error.ts';
import { readVerifierKeys, verifierKeyOptions } from '../../../input/verifier-key.ts';
import { CONTROL } from '../../../runner/connections.ts';
import { commandsOf } from '../../../runner/runner.ts';
import type { CliContext } from '../../../shared/context.ts';

export function addAuditVerifierKey(audit: Command, context: CliContext): void {
  commandsOf(audit, context)('verifier-key', {
    summary: "print the log's verifier key",
    description:
      "Print the audit log's verifier key (a C2SP signed-note vkey). During a rotation this is the old key, from which verifiers follow the handover to the new one. Verifiers trust every checkpoint that it signed, so store it where the broker cannot change it, and distribute it from there.",
    options: {
      '--out <file>': 'output file; default standard output',
      ...verifierKeyOptions(
        'a pinned key, or @FILE: follow the signed key lists from it to the current keys; exit code 4 if that fails',
      ),
    },
    examples: [
      'lastmile audit verifier-key --out log.vkey',
      'lastmile audit verify --directory /mnt/evidence/log --verifier-key @log.vkey',
    ],
    connection: CONTROL,
    prepare: ({ flags }) => readVerifierKeys(context, flags.verifierKey),
    async run(client, { prepared: pinned }) {
      const named = await client.audit('GetCheckpoint', {});
      // Omit the incoming key during an overlap: a pin on it would stay trusted after a rollback.
      const verifierKeys =
        pinned === undefined ? [named.verifierKey] : followKeyLists(pinned, named.keyLists, named.checkpoint);
      return { verifierKeys };
    },
    data: ({ verifierKeys }) => Buffer.from(verifierKeys.map((key) => `${key}\n`).join('')),
    writesDataLast: true,
  });
}

/** Returns the current keys. @throws CliError with exit code 4 unless one of them signed the checkpoint */
function followKeyLists(
  pinned: readonly string[],
  lists: readonly string[],
  checkpoint: string,
): readonly string[] {
  try {
    const { current } = new TrustedKeys(pinned.map(parseVerifierKey), lists);
    verifyCheckpoint(checkpoint, current);
    return current.map(formatVerifierKey);
  } catch (cause) {
    if (!(cause instanceof TlogError)) throw cause;
    throw new CliError(
      EXIT.unverified,
      `no key list leads from the given key to the log's: ${cause.message}`,
      {
        advice: "keep your pinned key; if the log's key was lost, obtain the new one out of band",
        cause,
      },
    );
  }
}
