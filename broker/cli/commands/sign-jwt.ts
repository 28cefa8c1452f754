/** Defines `lastmile sign-jwt`, which signs a set of claims as a JWT. */

import type { Command } from 'commander';
import { decodeText } from '../../base/decode.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { inputName } from '../../common/text/input-name.ts';
import { seconds } from '../input/arguments.ts';
import { openInput, readAtMost } from '../input/files.ts';
import { ALGORITHM, KEY_VERSION, selectedKey } from '../input/key-options.ts';
import { callWithApproval, KEY_USE_OPTIONS } from '../input/request-options.ts';
import { WORKLOAD } from '../runner/connections.ts';
import { commandsOf } from '../runner/runner.ts';
import { PRIVATE_OUT } from '../shared/common-options.ts';
import type { CliContext } from '../shared/context.ts';
import type { FlagsOf } from '../shared/options.ts';

const MAX_CLAIMS_BYTES = 16 * 1024;

async function readContent(
  context: CliContext,
  file: string | undefined,
  { payload, lifetime, notBefore }: Flags,
) {
  const tooLarge = 'claims are over 16 KiB';
  if (payload === true)
    return { payload: await readAtMost(openInput(context, file), MAX_CLAIMS_BYTES, tooLarge) };
  if (lifetime === undefined)
    throw new CliError(EXIT.usage, "required option '--lifetime <duration>' not specified", {
      advice: 'if the input has its own `exp`, give --payload',
    });
  // Converting the claims to UTF-8 is safe, because the broker reserialises them before signing.
  // UTF-16 with CRLF takes up to four times the bytes of the same text in UTF-8.
  const bytes = await readAtMost(openInput(context, file), 4 * MAX_CLAIMS_BYTES, tooLarge);
  const claims = Buffer.from(decodeText(bytes, inputName(file)));
  if (claims.length > MAX_CLAIMS_BYTES) throw new CliError(EXIT.usage, tooLarge);
  return { claims, lifetimeSeconds: lifetime, ...(notBefore && { notBefore }) };
}

const OPTIONS = {
  '--lifetime <duration>': {
    help: 'time from `iat` to `exp`, such as 15m; required without --payload',
    parse: seconds,
  },
  '--payload': {
    help: 'sign the input unchanged, with its own `iat`, `nbf` and `exp`; the rule must set `jwt.finishedPayload`',
    conflicts: ['lifetime', 'notBefore'],
  },
  '--type <typ>': '`typ` header parameter, such as at+jwt (default: JWT)',
  '--not-before <when>': {
    help: "whether to set `nbf` to the signing time (default: the policy's setting, or none)",
    choices: ['now', 'none'],
  },
  ...ALGORITHM,
  ...KEY_VERSION,
  ...PRIVATE_OUT,
  ...KEY_USE_OPTIONS,
} as const;

type Flags = FlagsOf<typeof OPTIONS>;

export function addSignJwt(program: Command, context: CliContext): void {
  commandsOf(program, context)('sign-jwt', {
    description:
      'Sign a JSON object of claims as a JWT. The broker adds the header, `iat`, `exp`, `jti` and, if requested, `nbf`. Rules can inspect the claims.',
    arguments: {
      '<key>': 'key name, such as payments/jwt',
      '[file]': 'JSON file of claims (default or -: standard input)',
    },
    options: OPTIONS,
    examples: [
      'lastmile sign-jwt payments/statements claims.json --lifetime 15m --as payments',
      'echo \'{"aud":"https://bank.example"}\' | lastmile sign-jwt payments/statements --lifetime 15m --as payments',
      'lastmile sign-jwt payments/statements payload.json --payload --as payments',
    ],
    notes:
      'If a rule limits uses, set --request-id to make retries idempotent:\n  lastmile sign-jwt payments/statements claims.json --lifetime 15m --as payments --request-id 7d444840-9dc0-11d1-b245-5ffdce74fad2',
    connection: WORKLOAD,
    prepare: async ({ args: { key, file }, flags }) => ({
      ...selectedKey(key, flags),
      ...(flags.type === undefined ? {} : { type: flags.type }),
      ...(await readContent(context, file, flags)),
    }),
    run: (client, { flags, prepared }) =>
      callWithApproval(context, flags, (options) => client.signJwt(prepared, options)),
    data: ({ jwt }) => Buffer.from(`${jwt}\n`),
    isPrivate: true,
    json: (signed, { args: { key } }) => ({ key, ...signed }),
  });
}
