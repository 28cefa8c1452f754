/** Defines `lastmile sign-dsse`, which signs a DSSE envelope. */

import type { Command } from 'commander';
import { openInput, readAtMost } from '../input/files.ts';
import { ALGORITHM, KEY_VERSION, selectedKey } from '../input/key-options.ts';
import { callWithApproval, KEY_USE_OPTIONS } from '../input/request-options.ts';
import { WORKLOAD } from '../runner/connections.ts';
import { commandsOf } from '../runner/runner.ts';
import { OUT } from '../shared/common-options.ts';
import type { CliContext } from '../shared/context.ts';

const MAX_PAYLOAD_BYTES = 512 * 1024;

export function addSignDsse(program: Command, context: CliContext): void {
  commandsOf(program, context)('sign-dsse', {
    description:
      'Sign a file or standard input as the payload of a DSSE envelope. For in-toto statements, rules can inspect the predicate type and subjects.',
    arguments: {
      '<key>': 'key name, such as payments/statements',
      '[file]': 'payload file (default or -: standard input)',
    },
    options: {
      '--payload-type <type>': { help: 'media type of the payload', default: 'application/vnd.in-toto+json' },
      ...ALGORITHM,
      ...KEY_VERSION,
      ...OUT,
      ...KEY_USE_OPTIONS,
    },
    examples: [
      'lastmile sign-dsse payments/statements statement.json --as payments --out statement.dsse.json',
    ],
    connection: WORKLOAD,
    prepare: async ({ args: { key, file }, flags }) => ({
      ...selectedKey(key, flags),
      payloadType: flags.payloadType,
      payload: await readAtMost(openInput(context, file), MAX_PAYLOAD_BYTES, 'payload is over 512 KiB'),
    }),
    run: (client, { flags, prepared }) =>
      callWithApproval(context, flags, (options) => client.signDsse(prepared, options)),
    data: ({ envelope }) => [envelope, '\n'],
    json: ({ envelope, ...rest }, { args: { key } }) => ({
      key,
      envelope: Buffer.from(envelope).toString('utf8'),
      ...rest,
    }),
  });
}
