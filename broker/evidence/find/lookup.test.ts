import { expect, it } from 'vitest';
import { AuditLogFixture, draftOf } from '../../../test/fakes/audit/audit-log-fixture.ts';
import type { EntryDraft } from '../../audit/entry/entry.ts';
import { lookUp } from './lookup.ts';
import type { SearchItem } from './search-item.ts';

const use = (workload: string, given: string, made?: string, more: Partial<EntryDraft> = {}) =>
  draftOf(workload, {
    performed: 'yes',
    input: { kind: 'message', bytes: 1, sha256: given },
    output: made === undefined ? undefined : { kind: 'signature', bytes: 64, sha256: made },
    ...more,
  });
const file = (name: string): SearchItem => ({
  name,
  isSignature: false,
  input: [name],
  output: [name],
  artifact: [name],
});
const signature = (name: string, ...input: string[]): SearchItem => ({
  name,
  isSignature: true,
  input,
  output: [name],
  artifact: [],
});

it('attributes a file or signature to this broker only if signing succeeded, not if it was denied or only attempted', async () => {
  const fixture = new AuditLogFixture();
  const log = await fixture.open();
  const statement = { typed: { type: 'dsse', facts: { subjects: [{ digest: { sha256: 'denied' } }] } } };
  const drafts = [
    ...Array.from({ length: 30 }, (_, i) => use(i === 20 ? 'thief' : 'ci', 'app', `sig${i}`)),
    use('ci', 'lost', undefined, { performed: 'unknown', reason: 'TOKEN_UNREACHABLE' }),
    use('ci', 'refused', undefined, { decision: 'deny', performed: 'no', inputs: statement }),
    use('ci', 'opened', undefined, { operation: 'decrypt' }),
  ];
  await Promise.all(drafts.map((draft) => log.append(draft)));
  const cases = [
    [file('app'), 'made'],
    [file('lost'), 'attempted'],
    [file('refused'), 'not-found'],
    [file('denied'), 'not-found'],
    [file('opened'), 'not-found'],
    [signature('sig1'), 'made'],
    [signature('sig1', 'app'), 'made'],
    [signature('sig1', 'malware'), 'other-content'],
    [signature('forged', 'app'), 'not-found'],
    [signature('leaked', 'lost'), 'attempted'],
  ] as const;
  // Enough items to span two requests.
  const others = Array.from({ length: 1995 }, (_, i) => file(`other${i}`));
  const { findings } = await lookUp(log.reader.queries(), [...others, ...cases.map(([one]) => one)], {});
  expect(findings.slice(others.length).map(({ verdict }) => verdict)).toEqual(
    cases.map(([, verdict]) => verdict),
  );
  expect(findings[others.length]).toMatchObject({
    count: 30,
    entries: [{ subject: 'spiffe://example.org/ci' }, { subject: 'spiffe://example.org/thief' }],
  });
  await fixture.close();
});
