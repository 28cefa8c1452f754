/** Implements KeyUse.GetTrail, a workload's own audit entries. It needs no rule, so it is rate-limited. */

import type { AuditLog, EntryDraft } from '../../audit/entry/entry.ts';
import type { EvidenceStore } from '../../audit/write/evidence-store.ts';
import { Failure } from '../../common/errors/failure.ts';
import { callerFields } from '../../identity/caller-facts.ts';
import type { CallerValidator } from '../../identity/caller-validator.ts';
import { throttle } from '../../keyuse/enforcement/rate-limits/throttle.ts';
import type { Admission } from '../../keyuse/withdrawal.ts';
import type { Handler } from '../wire/handler.ts';
import { methodCodec } from '../wire/messages.ts';
import { parseTrailRequest, type TrailSource, trailPage, trailReadDetail } from '../wire/trail-page.ts';
import { ownDisclosure, TRAIL_OPERATION } from './own-entries.ts';

interface OwnTrailOptions extends TrailSource {
  readonly callerValidator: Pick<CallerValidator, 'identify'>;
  readonly admission: Admission;
  readonly audit: Pick<AuditLog, 'append'>;
  readonly evidence: Pick<EvidenceStore, 'read'>;
  /** Monotonic clock, in milliseconds. */
  readonly now?: () => number;
}

const WINDOW_MS = 15_000;
/** Per workload. Each page costs an audit entry, and a first page also costs a `log.heads` entry and a signature. */
const PAGES_PER_WINDOW = 10;
/** Workloads served concurrently, one page each. */
const MAX_READERS = 4;

export function ownTrailHandler(options: OwnTrailOptions): Handler {
  const { callerValidator, audit, evidence, now } = options;
  const trailCodec = methodCodec('KeyUse', 'GetTrail');
  const readers = new Set<string>();
  const charge = throttle(PAGES_PER_WINDOW, WINDOW_MS, now);

  return async (caller, call, payload) => {
    const asked = trailCodec.decode(payload);
    await callerValidator.identify(caller, call, TRAIL_OPERATION);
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
      const read: EntryDraft = {
        kind: 'method',
        ...callerFields(caller),
        operation: TRAIL_OPERATION,
        decision: 'allow',
        performed: 'yes',
        detail: trailReadDetail(query),
      };
      await audit.append(read);
      const disclosure = {
        ...ownDisclosure(caller, options.admission(caller), { reader: options.exported().reader, evidence }),
        closingEntry: { ...read, detail: { ...read.detail, closing: true } },
      };
      const page = await trailPage(options, query, disclosure, call);
      // The caller may have been frozen meanwhile.
      await callerValidator.identify(caller, call, TRAIL_OPERATION);
      return trailCodec.encode(page);
    } finally {
      readers.delete(query.subject);
    }
  };
}
