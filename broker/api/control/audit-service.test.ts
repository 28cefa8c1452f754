import { hash } from 'node:crypto';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { AuditLogFixture } from '../../../test/fakes/audit/audit-log-fixture.ts';
import {
  callerOf,
  callFor,
  failureOf,
  KeyUseFixture,
  policyOf,
} from '../../../test/fakes/key-use/key-use-fixture.ts';
import {
  ALICE,
  OPERATORS_POLICY,
  operatorServicesOf,
} from '../../../test/fakes/key-use/operator-services.ts';
import { EvidenceStore } from '../../audit/write/evidence-store.ts';
import type { Call } from '../../keyuse/idempotency/call.ts';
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

describe('Audit.Query', () => {
  /** Stubs the reader with a query that runs until it is aborted. */
  function endless(): { readonly asked: Promise<AbortSignal> } {
    const { promise: asked, resolve } = Promise.withResolvers<AbortSignal>();
    Object.assign(services.reader, {
      queries: ({ signal }: { signal: AbortSignal }) => ({
        page: () => {
          resolve(signal);
          return new Promise((_resolve, reject) =>
            signal.addEventListener('abort', () => reject(signal.reason as Error)),
          );
        },
      }),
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
    [{ workload: 'spiffe://example.org/ns/pay*/sa/api' }, 'a pattern such as'],
    [{ workload: 'payments' }, 'a pattern such as'],
    [{ workload: `${ALICE}/` }, 'a pattern such as'],
    [{ credential: 'AB:CD' }, 'lower-case hex'],
    [{ key: 'pay*' }, 'a pattern such as'],
    [{ decision: 'pending' }, 'allow or deny'],
    [{ kind: 'approvals' }, 'approval'],
    [{ since: '2026-02-30' }, 'RFC 3339'],
    [{ since: '2026-11-21T08:00:00Z', until: '2026-11-21T08:00:00Z' }, 'since must be before until'],
  ])('rejects an invalid filter instead of returning no results: %j', async (request, why) => {
    const bytes = codec<object, object>('lastmile.v1.QueryRequest').encode(request);
    const failure = await failureOf(
      operatorHandlers(services).get('/lastmile.v1.Audit/Query')!(callerOf(ALICE), callFor(), bytes),
    );
    expect(failure).toMatchObject({ reason: 'REQUEST_INVALID' });
    expect(failure.message).toContain(why);
  });

  it('aborts at the deadline', async () => {
    endless();
    expect(await failureOf(query(callFor(30)))).toMatchObject({ reason: 'DEADLINE_EXCEEDED' });
  });

  it('aborts when the caller cancels', async () => {
    const { asked } = endless();
    const call = callFor();
    const answer = failureOf(query(call));
    await asked;
    call.cancel();
    expect(await answer).toMatchObject({ reason: 'CANCELLED' });
  });
});

it("serves the file of each caller's latest audit entry in chunks, audits the read, and denies roles limited to part of the log", async () => {
  const request = codec<object, object>('lastmile.v1.ReadTileRequest').encode({
    path: 'heads/256',
    offset: 4,
    maxBytes: 3,
  });
  const ask = () =>
    operatorHandlers(services).get('/lastmile.v1.Audit/ReadTile')!(callerOf(ALICE), callFor(), request);
  const { content, remaining } = codec<object, { content: Uint8Array; remaining: number }>(
    'lastmile.v1.ReadTileResponse',
  ).decode(await ask());
  expect([String(Buffer.from(content)), remaining]).toEqual(['sho', 1]);
  expect(fixture.log.of('method')).toMatchObject([{ detail: { tile: 'heads/256' } }]);
  fixture.policy = policyOf(
    OPERATORS_POLICY.replace('[Admin.*, Audit.*]', '[Audit.*], scope: { trustDomains: [example.org] }'),
  );
  expect(await failureOf(ask())).toMatchObject({ reason: 'POLICY_DENIED' });
});

it("a role that may see only part of the audit log cannot read the log's `pruned` file through ReadTile", async () => {
  fixture.policy = policyOf(
    OPERATORS_POLICY.replace('[Admin.*, Audit.*]', '[Audit.*], scope: { trustDomains: [example.org] }'),
  );
  const request = codec<object, object>('lastmile.v1.ReadTileRequest').encode({ path: 'pruned' });
  const answer = operatorHandlers(services).get('/lastmile.v1.Audit/ReadTile')!(
    callerOf(ALICE),
    callFor(),
    request,
  );
  expect(await failureOf(answer)).toMatchObject({ reason: 'POLICY_DENIED' });
});

it("counts and lists only those uses of a key version that the caller's role may see, and audits the query", async () => {
  await fixture.create('app/k', 'ES256');
  const logged = new AuditLogFixture();
  const log = await logged.open();
  const use = {
    kind: 'key-use',
    operation: 'sign',
    key: 'app/k',
    decision: 'allow',
    performed: 'yes',
  } as const;
  for (const subject of ['spiffe://example.org/a', 'spiffe://other.example/b'])
    for (const version of [1, 2]) await log.append({ ...use, subject, version });
  const ask = async (method: string, request: object) => {
    const handler = operatorHandlers({ ...services, reader: log.reader }).get(
      `/lastmile.v1.Audit/${method}`,
    )!;
    const bytes = codec<object, object>(`lastmile.v1.${method}Request`).encode({ key: 'app/k', ...request });
    return codec<object, object>(`lastmile.v1.${method}Response`).decode(
      await handler(callerOf(ALICE), callFor(), bytes),
    );
  };
  expect(await ask('CountUses', { version: 1 })).toMatchObject({
    totals: [{ released: 1 }, { released: 1 }],
    scoped: false,
  });
  expect(fixture.log.of('method')).toMatchObject([
    { operation: 'Audit.CountUses', detail: { key: 'app/k' } },
  ]);
  expect(await failureOf(ask('CountUses', { version: 9 }))).toMatchObject({ reason: 'REQUEST_INVALID' });
  fixture.policy = policyOf(
    OPERATORS_POLICY.replace('[Admin.*, Audit.*]', '[Audit.*], scope: { trustDomains: [example.org] }'),
  );
  expect(await ask('CountUses', { version: 1 })).toMatchObject({
    totals: [{ workload: 'spiffe://example.org/a' }],
    scoped: true,
  });
  expect(await ask('Query', { keyVersion: 1 })).toMatchObject({ entries: { length: 1 } });
  await logged.close();
});

it("finds attestation evidence and its key uses by digest, within the caller's role scope, and audits the lookup", async () => {
  const logged = new AuditLogFixture();
  const log = await logged.open();
  const evidence = new EvidenceStore(logged.storage, log);
  const [subject, content] = ['spiffe://other.example/job', Buffer.from('e30.e30')];
  const digest = hash('sha256', content);
  await evidence.keep(subject, 'oidc', content);
  // Put the use in a separate, complete bundle, which is reachable only through the index.
  const use = { kind: 'key-use', subject, operation: 'sign', decision: 'allow', credential: 'c' } as const;
  const attested = { evidence: [{ digest }] };
  await Promise.all(
    Array.from({ length: 800 }, (_, i) => log.append(i === 300 ? { ...use, attested } : use)),
  );
  await log.publish();
  expect(await log.reader.query({ credential: digest })).toMatchObject([
    { entry: { attested } },
    { entry: { operation: 'evidence' } },
  ]);
  const handler = operatorHandlers({ ...services, reader: log.reader, evidence }).get(
    '/lastmile.v1.Audit/GetEvidence',
  )!;
  const ask = (request: object) =>
    handler(
      callerOf(ALICE),
      callFor(),
      codec<object, object>('lastmile.v1.GetEvidenceRequest').encode(request),
    );
  expect(
    codec<object, object>('lastmile.v1.GetEvidenceResponse').decode(await ask({ digest })),
  ).toMatchObject({ kind: 'oidc', content, workload: subject });
  expect(fixture.log.of('method')).toMatchObject([
    { operation: 'Audit.GetEvidence', detail: { evidence: digest } },
  ]);
  await expect(ask({ digest: '../checkpoint' })).rejects.toThrow('64 lower-case hex digits');
  fixture.policy = policyOf(
    OPERATORS_POLICY.replace('[Admin.*, Audit.*]', '[Audit.*], scope: { trustDomains: [example.org] }'),
  );
  await expect(ask({ digest })).rejects.toThrow('no evidence with that digest in your scope');
  await logged.close();
});

it("Audit.CountUses reports the losses after a version's creation, and no earlier one", async () => {
  await fixture.create('app/k', 'ES256');
  const logged = new AuditLogFixture();
  const log = await logged.open();
  const done = { subject: 'lastmile', decision: 'allow', performed: 'yes' } as const;
  await log.append({ ...done, kind: 'log', operation: 'log.accept' });
  await log.append({ ...done, kind: 'method', operation: 'Admin.CreateKey', key: 'app/k' });
  const { leafIndex } = await log.append({ ...done, kind: 'log', operation: 'log.accept' });
  const handler = operatorHandlers({ ...services, reader: log.reader }).get('/lastmile.v1.Audit/CountUses')!;
  const request = codec('lastmile.v1.CountUsesRequest').encode({ key: 'app/k', version: 1 });
  const response = await handler(callerOf(ALICE), callFor(), request);
  expect(codec('lastmile.v1.CountUsesResponse').decode(response)).toMatchObject({
    start: { losses: [{ leaf: leafIndex }] },
  });
  await logged.close();
});
