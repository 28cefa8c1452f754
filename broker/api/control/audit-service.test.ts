import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import {
  callerOf,
  callFor,
  failureOf,
  KeyUseFixture,
  policyOf,
} from '../../../test/fakes/key-use-fixture.ts';
import { ALICE, OPERATORS_POLICY, operatorServicesOf } from '../../../test/fakes/operator-services.ts';
import type { Call } from '../../consumption/repeat/call.ts';
import { codec } from '../../proto/codec.ts';
import { type OperatorServices, operatorHandlers } from '../operator-service.ts';

let fixture: KeyUseFixture;
let services: OperatorServices;

beforeEach(() => {
  fixture = new KeyUseFixture();
  fixture.policy = policyOf(OPERATORS_POLICY);
  services = operatorServicesOf(fixture);
});
afterEach(() => fixture.close());

describe('a look into the log', () => {
  /** A log that goes on looking until it is told not to. */
  function endless(): { readonly asked: Promise<AbortSignal> } {
    const { promise: asked, resolve } = Promise.withResolvers<AbortSignal>();
    Object.assign(services.reader, {
      queryPage: (_filter: unknown, signal: AbortSignal) => {
        resolve(signal);
        return new Promise((_resolve, reject) =>
          signal.addEventListener('abort', () => reject(signal.reason as Error)),
        );
      },
    });
    return { asked };
  }

  async function query(call: Call): Promise<Uint8Array> {
    return operatorHandlers(services).get('/lastmile.v1.Audit/Query')!(
      callerOf(ALICE),
      call,
      new Uint8Array(),
    );
  }

  it.each([
    [{ workload: 'spiffe://example.org/ns/*/sa/api' }, 'no pattern'],
    [{ workload: 'payments' }, 'no pattern'],
    [{ workload: `${ALICE}/` }, 'no pattern'],
    [{ credential: 'AB:CD' }, 'lower-case hex'],
    [{ key: 'payments/*' }, 'no pattern'],
    [{ limit: 1001 }, 'at most 1000'],
    [{ decision: 'pending' }, 'allow or deny'],
    [{ kind: 'approvals' }, 'approval'],
    [{ since: '2026-02-30' }, 'RFC 3339'],
    [{ since: '2026-11-21T08:00:00Z', until: '2026-11-21T08:00:00Z' }, 'not before until'],
  ])('N6, F11: that nothing could answer is refused, not answered with nothing: %j', async (request, why) => {
    const bytes = codec<object, object>('lastmile.v1.QueryRequest').encode(request);
    const failure = await failureOf(
      operatorHandlers(services).get('/lastmile.v1.Audit/Query')!(callerOf(ALICE), callFor(), bytes),
    );
    expect(failure).toMatchObject({ reason: 'REQUEST_INVALID' });
    expect(failure.message).toContain(why);
  });

  it('ends at its deadline', async () => {
    endless();
    expect(await failureOf(query(callFor(30)))).toMatchObject({ reason: 'DEADLINE_EXCEEDED' });
  });

  it('ends when its caller has gone', async () => {
    const { asked } = endless();
    const call = callFor();
    const answer = failureOf(query(call));
    await asked;
    call.cancel();
    expect(await answer).toMatchObject({ reason: 'CANCELLED' });
  });
});
