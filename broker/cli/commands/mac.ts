/** Defines `lastmile mac`, which computes or verifies an HMAC. */

import type { Command } from 'commander';
import { verdictOf } from '../../client/verification.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { MAX_MESSAGE_BYTES } from '../../evidence/shared/message-limit.ts';
import { positiveInteger } from '../input/arguments.ts';
import { readBinaryFile } from '../input/binary-input.ts';
import { ENCODING, encodeResult, rejectUnusedEncoding } from '../input/encoding.ts';
import { openInput } from '../input/files.ts';
import { selectedKey } from '../input/key-options.ts';
import { callWithApproval, KEY_USE_OPTIONS } from '../input/request-options.ts';
import { WORKLOAD } from '../runner/connections.ts';
import { commandsOf } from '../runner/runner.ts';
import { OUT } from '../shared/common-options.ts';
import type { CliContext } from '../shared/context.ts';
import { rejectUnusedOptions } from '../shared/unused-options.ts';
import { assertVerified, verifiedLine } from '../shared/verdict.ts';

const MAX_MAC_BYTES = 64;

export function addMac(program: Command, context: CliContext): void {
  commandsOf(program, context)('mac', {
    description:
      'Compute or verify the HMAC of a file or standard input. The input limit is 1 MiB. Exits with code 4 if the MAC is not valid, and with 5 if the broker left key versions untried.',
    arguments: {
      '<key>': 'key name, such as payments/webhook',
      '[file]': 'file that contains the message (default or -: standard input)',
    },
    options: {
      '--algorithm <name>': 'HS256, HS384 or HS512; required if the key has several',
      '--key-version <n>': {
        help: 'key version to use (default: the active version; --verify then tries older ones)',
        parse: positiveInteger,
      },
      '--verify <file>': 'verify the MAC in this file (binary, hex or base64) instead of computing one',
      ...OUT,
      ...ENCODING,
      ...KEY_USE_OPTIONS,
    },
    examples: ['lastmile mac payments/webhook body.json --as payments --encoding hex'],
    connection: WORKLOAD,
    async prepare({ args: { key, file }, flags, command }) {
      rejectUnusedEncoding(command, flags);
      if (flags.verify !== undefined) {
        rejectUnusedOptions(command, ['out', 'encoding'], 'verification produces no MAC to write');
      }
      const source = openInput(context, file);
      const message = await source.read(MAX_MESSAGE_BYTES + 1);
      if (message.length > MAX_MESSAGE_BYTES) {
        throw new CliError(EXIT.usage, 'the input is larger than 1 MiB', {
          advice: 'hash the input, and compute the MAC of the digest',
        });
      }
      const input = { ...selectedKey(key, flags), message };
      if (flags.verify === undefined) return { input };
      if (flags.waitForApproval !== undefined || flags.emergency === true)
        throw new CliError(EXIT.usage, 'approval options do not apply to verification');
      return { input, mac: await readBinaryFile(context, flags.verify, 'MAC', MAX_MAC_BYTES) };
    },
    async run(client, { flags, prepared: { input, mac } }) {
      if (mac === undefined) {
        return { made: await callWithApproval(context, flags, (options) => client.mac(input, options)) };
      }
      const verified = await callWithApproval(context, flags, (options) =>
        client.verifyMac({ ...input, mac }, options).catch(verdictOf),
      );
      return { verified };
    },
    data: ({ made }, { flags }) => made && encodeResult(context, made.mac, flags.encoding, flags.out),
    text: ({ verified }, { args: { key } }) => (verified === undefined ? '' : verifiedLine(key, verified)),
    json: ({ made, verified }, { args: { key } }) => ({ key, ...made, ...verified }),
    verdict({ verified }, { args: { key } }) {
      if (verified !== undefined) assertVerified('MAC', key, verified);
    },
  });
}
