/** Runs each item of `batch_input` as its own broker call, so that each is authorised, limited and audited separately. */

import { type Parameters, Refusal } from './parameters.ts';
import { envelope, failure, type Reply } from './replies.ts';

const MAX_ITEMS = 1000;
const CONCURRENT_ITEMS = 8;
/** Items inherit every other parameter of the request. hvac sends placeholders for these. */
const OWN = ['plaintext', 'ciphertext', 'input', 'signature', 'hmac'];
/** Fields of a result, which applications send back as an item. */
const ECHOED = ['reference', 'key_version', 'log'];

export const BATCH_PARAMETERS: readonly string[] = ['batch_input', 'partial_failure_response_code'];

/** How Vault answers a batch at one endpoint. */
export interface BatchStyle {
  /** The status if an item fails. */
  readonly status: 200 | 400;
  /** The defaults of every result. */
  readonly fields?: object;
}

/** @throws Refusal before any item runs */
export async function runBatch(
  request: Parameters,
  style: BatchStyle,
  names: readonly string[],
  signal: AbortSignal,
  run: (parse: () => Parameters, index: number) => Promise<object>,
): Promise<Reply> {
  const items = request.objects('batch_input', MAX_ITEMS);
  const partial = request.text('partial_failure_response_code') ?? '0';
  if (!/^(0|(?!20[45])[245]\d\d)$/.test(partial))
    throw new Refusal('`partial_failure_response_code` must be an HTTP status that has a body, such as 200');
  if (items.some(({ reference }) => typeof (reference ?? '') === 'object'))
    throw new Refusal('`reference` must not be a list or an object');
  if (items.some(({ reference }) => typeof reference === 'number' && !Number.isSafeInteger(reference))) {
    throw new Refusal('`reference` is a number that JSON may round: write it as a string');
  }
  const inherited = names.filter((name) => !OWN.includes(name));
  const results: object[] = [];
  const failures: { status: number; error: string }[] = [];
  const queue = items.entries();
  const work = async (): Promise<void> => {
    for (const [index, item] of queue) {
      if (signal.aborted) return;
      const reference = item['reference'] ?? '';
      try {
        // During an outage, every remaining item would wait for its own deadline.
        if (failures.some(({ status }) => status >= 503))
          throw new Refusal(
            'not attempted, because the broker or the token was unavailable for another item',
            503,
          );
        results[index] = {
          ...style.fields,
          ...(await run(() => request.item(item, [...names, ...ECHOED], inherited), index)),
          reference,
        };
      } catch (thrown) {
        const [status, { errors, ...details }] = failure(thrown);
        failures.push({ status, error: errors[0]! });
        results[index] = { ...style.fields, error: errors[0], ...details, reference };
      }
    }
  };
  await Promise.all(Array.from({ length: CONCURRENT_ITEMS }, work));
  const content = envelope({ batch_results: results });
  const [worst] = failures.sort((a, b) => b.status - a.status);
  if (worst === undefined) return [200, content];
  // A partial success is never 429 or 5xx by default, because clients would retry the items that succeeded.
  const ifAllFailed = worst.status === 400 ? style.status : worst.status;
  const status = failures.length < items.length ? Number(partial) || style.status : ifAllFailed;
  const errors = [`${failures.length} of ${items.length} items failed, for example: ${worst.error}`];
  return [status, status < 400 ? content : { ...content, errors }];
}
