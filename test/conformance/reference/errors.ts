/** Generates the error reference from the lists of reasons, their comments, and the advice that the CLI prints. */

import { readFileSync } from 'node:fs';
import { status } from '@grpc/grpc-js';
import { wireStatus } from '../../../broker/api/wire/status.ts';
import { CAUSE_HINTS } from '../../../broker/cli/shared/cause-hints.ts';
import { REASON_HINTS } from '../../../broker/cli/shared/failure.ts';
import { CLIENT_REASONS } from '../../../broker/client/transport/errors.ts';
import { Failure } from '../../../broker/common/errors/failure.ts';
import { CAUSES, type Cause } from '../../../broker/proto/causes.ts';
import { REASONS } from '../../../broker/proto/reasons.ts';
import { isTransient } from '../../../broker/proto/retry-delay.ts';
import { code, table } from './markdown.ts';

const SOURCE = ['proto/reasons.ts', 'client/transport/errors.ts']
  .map((path) => readFileSync(new URL(`../../../broker/${path}`, import.meta.url), 'utf8'))
  .join('');

const SEE_CAUSE = 'follow the next step of its [cause](#causes)';

function meaningOf(reason: string): string {
  const found = new RegExp(`/\\*\\*((?:(?!\\*/)[^])*)\\*/\\n  '${reason}',`).exec(SOURCE);
  if (found === null) throw new Error(`${reason} has no doc comment`);
  return found[1].replaceAll(/\n +\*?/g, '').trim();
}

export function errorsPage(): string {
  return `# Errors

An error is a gRPC status with \`google.rpc.ErrorInfo { reason, domain: "lastmile", metadata }\`. Match on the reason, never on the
message text. The [CLI reference](cli.md) lists the exit codes.

\`metadata.performed\` says whether the key was used:

| Value | Meaning |
| --- | --- |
| \`no\` | The key was not used. You can retry at any broker. |
| \`unknown\` | The key may have been used. Retry with the same \`request_id\` ([idempotency](../concepts/idempotency.md)). |
| \`yes\` | The key was used, but the broker withheld the result. |

## Reasons from the broker

${table(
  ['Reason', 'gRPC code', 'Meaning', 'Next step'],
  REASONS.map((reason) => [
    code(reason),
    status[wireStatus(new Failure(reason, '')).code],
    meaningOf(reason),
    REASON_HINTS[reason] ?? SEE_CAUSE,
  ]),
)}
## Reasons from the SDK and the CLI

${table(
  ['Reason', 'Meaning', 'Next step'],
  CLIENT_REASONS.map((reason) => [code(reason), meaningOf(reason), REASON_HINTS[reason] ?? SEE_CAUSE]),
)}
## Causes

One reason can have causes that need different next steps, so many errors also carry a code in \`metadata.cause\`. The CLI then prints the
cause's next step instead of the reason's. The code is in the \`ErrorInfo\` of unary calls and of stream responses, and in the error's
metadata in the TypeScript, Go, Java and Python libraries.

A code names no member, token or path, and the denial of an unknown or forbidden key has none. Later releases may add codes.
If the code is missing or unknown, use the reason. The cause does not change whether you can [retry](#retries).

Some errors of administrative calls also carry \`metadata.remedy\`: text for a person, with whole commands. The CLI prints it instead of the
cause's next step. Errors of key use have none.

${table(
  ['Cause', 'Meaning', 'Next step'],
  (Object.keys(CAUSES) as Cause[]).map((cause) => [code(cause), CAUSES[cause], CAUSE_HINTS[cause]]),
)}
## Retries

${REASONS.filter(isTransient).map(code).join(', ')} and a rate limit that will refill are transient. If \`performed\` is \`no\`, they
carry \`google.rpc.RetryInfo\` and the \`grpc-retry-pushback-ms\` trailer. No other error does.

The [gRPC API](api.md#retries-and-keepalive) has a retry policy for stock clients, which honours that delay, and explains [TLS handshake failures](api.md#tls-handshake-failures).
`;
}
