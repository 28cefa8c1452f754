/** Implements KeyUse.GetTrail, a workload's own audit entries. It needs no rule, so it is rate-limited. */

import type { AuditLog, EntryDraft } from '../../audit/entry/entry.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { Caller } from '../../identity/caller.ts';
import { actsFor, callerFields } from '../../identity/caller-facts.ts';
import type { CallerValidator } from '../../identity/caller-validator.ts';
import { throttle } from '../../keyuse/enforcement/rate-limits/throttle.ts';
import type { Handler } from '../wire/handler.ts';
import { methodCodec } from '../wire/messages.ts';
import { parseTrailRequest, type TrailSource, trailPage, trailReadDetail } from '../wire/trail-page.ts';

interface OwnTrailOptions extends TrailSource {
  readonly callerValidator: Pick<CallerValidator, 'identify'>;
  readonly audit: Pick<AuditLog, 'append'>;
  /** Monotonic clock, in milliseconds. */
  readonly now?: () => number;
}

const OPERATION = 'get-trail';
const WINDOW_MS = 15_000;
/** Per workload. Each page costs an audit entry, and a first page also costs a `log.heads` entry and a signature. */
const PAGES_PER_WINDOW = 10;
/** Workloads served concurrently, one page each. */
const MAX_READERS = 4;

export function ownTrailHandler(options: OwnTrailOptions): Handler {
  const { callerValidator, audit, now } = options;
  const trailCodec = methodCodec('KeyUse', 'GetTrail');
  const readers = new Set<string>();
  const charge = throttle(PAGES_PER_WINDOW, WINDOW_MS, now);

  return async (caller, call, payload) => {
    const asked = trailCodec.decode(payload);
    await callerValidator.identify(caller, call, OPERATION);
    const query = parseTrailRequest(caller.identity.spiffeId.id, asked);
    if (readers.has(query.subject) || readers.size >= MAX_READERS)
      throw new Failure('BUSY', 'too many trails are being read', { metadata: { retry_after: '1s' } });
    readers.add(query.subject);
    try {
      const waitMs = await charge(query.subject);
      if (waitMs > 0)
        throw new Failure(
          'RATE_LIMITED',
          `a workload reads at most ${PAGES_PER_WINDOW} pages of its trail in ${WINDOW_MS / 1000} s`,
          { metadata: { retry_after: `${Math.ceil(waitMs / 1000)}s` } },
        );
      await audit.append({
        kind: 'method',
        ...callerFields(caller),
        operation: OPERATION,
        decision: 'allow',
        performed: 'yes',
        detail: trailReadDetail(query),
      });
      const disclosure = {
        isShown: (entry: EntryDraft) => isForWorkload(entry, caller),
        attachment: async () => undefined,
      };
      const page = await trailPage(options, query, disclosure, call);
      // The caller may have been frozen meanwhile.
      await callerValidator.identify(caller, call, OPERATION);
      return trailCodec.encode(page);
    } finally {
      readers.delete(query.subject);
    }
  };
}

/**
 * True if the workload may see the entry. As in GetReceipt, three kinds are withheld: denials, which distinguish an
 * unknown key from a forbidden one; failed attempts, which contain the token's return value; and entries made on behalf
 * of another subject.
 */
function isForWorkload(
  { kind, operation, decision, reason, performed, attempts = [], attested }: EntryDraft,
  { identity }: Caller,
): boolean {
  if (decision !== 'allow' || reason !== undefined || attested?.onBehalfOf?.subject !== actsFor(identity))
    return false;
  if (kind === 'key-use') return performed === 'yes' && attempts.every(({ ckr }) => ckr === undefined);
  return kind === 'attestation' || operation === OPERATION;
}
