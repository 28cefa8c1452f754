/** Defines `lastmile keys min-decrypt-version`, which stops old key versions from decrypting. */

import type { Command } from 'commander';
import { lastmile } from '../../../base/command-hint.ts';
import type { ControlClient } from '../../../client/control-client.ts';
import { CONTROL } from '../../runner/connections.ts';
import { changeEach, EACH_OUTCOME } from '../../runner/each-subject.ts';
import { commandsOf } from '../../runner/runner.ts';
import { REASON } from '../../shared/common-options.ts';
import type { CliContext } from '../../shared/context.ts';
import { printable, table } from '../../shared/output.ts';
import { recoveryText } from '../../shared/theft-steps.ts';
import { mergedWorkloads } from './key-destruction.ts';
import { distinctVersions, parseKeyVersionArgument } from './key-lifecycle.ts';

export function addMinDecryptVersion(keys: Command, context: CliContext): void {
  commandsOf(keys, context)('min-decrypt-version', {
    description:
      'Set the oldest key version that may decrypt. Prints the ciphertexts that still depend on older versions. No key is destroyed. For operators.',
    arguments: { '<key@version...>': 'new minimum versions, such as payments/data@2' },
    options: {
      '--lower':
        'lower the minimum, so that older versions can decrypt again; otherwise it can only be raised',
      ...REASON,
    },
    examples: [
      "lastmile keys min-decrypt-version payments/data@2 --reason 'the archive is re-encrypted'",
      "lastmile keys min-decrypt-version payments/data@1 --lower --reason 'a backup is restored'",
    ],
    connection: CONTROL,
    prepare: ({ args }) => distinctVersions(args['key@version']),
    run: (client, input) =>
      changeEach(input, input.prepared, {
        async change(id) {
          const method = input.flags.lower ? 'LowerMinDecryptVersion' : 'RaiseMinDecryptVersion';
          const asked = parseKeyVersionArgument(id);
          return { ...asked, ...(await client.admin(method, { ...asked, reason: input.flags.reason })) };
        },
        line: ({ key, version, previous }) =>
          `min_decrypt_version of ${key} is ${version}; it was ${previous}`,
        followUp: {
          name: 'outstanding',
          async ask({ key, versionsBelow }) {
            const found = await outstanding(client, key, versionsBelow);
            const rows = found.versions.flatMap(({ workloads = [] }) => workloads);
            for (const omission of mergedWorkloads(rows)) input.context.omit?.(omission);
            return found;
          },
          textOf: (found) =>
            `${outstandingText(found)}\n${recoveryText(found.versions, input.flags.reason)}`.trimEnd(),
          later: () => lastmile`keys outstanding KEY@VERSION --timeout 30`,
        },
      }),
    ...EACH_OUTCOME,
  });
}

async function outstanding(client: ControlClient, key: string, below: readonly number[]) {
  const versions = [];
  for (const version of below)
    versions.push({ version, ...(await client.admin('GetOutstanding', { key, version })) });
  return { key, versions };
}

function outstandingText({ key, versions }: Awaited<ReturnType<typeof outstanding>>): string {
  const unseen = versions.find((one) => one.unseen !== '')?.unseen;
  const more = unseen === undefined ? '' : `\nThere may be more: ${printable(unseen)}.`;
  const oldest = versions.find(({ total }) => total > 0);
  if (oldest === undefined)
    return `${key}: the audit log shows no ciphertexts below the minimum version${more}`;
  const rows = versions.flatMap(({ version, workloads }) =>
    workloads.map((one) => [version, one.workload || '(others)', one.ciphertexts, one.lastAt]),
  );
  const id = `${key}@${oldest.version}`;
  const wayBack = versions.some(({ recovery }) => recovery)
    ? 'If you still need them, --lower restores access, but also lets the thief forge values again'
    : `To restore access: ${lastmile`keys min-decrypt-version ${id} --lower --reason '…'`}`;
  return `${key}: these ciphertexts can no longer be decrypted or re-encrypted\n${table(['VERSION', 'WORKLOAD', 'CIPHERTEXTS', 'LAST ENCRYPTED'], rows)}${wayBack}${more}`;
}
