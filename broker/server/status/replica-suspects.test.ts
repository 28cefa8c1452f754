// @module-tag heavy

import { afterEach, beforeEach, expect, it } from 'vitest';
import { KeyUseFixture } from '../../../test/fakes/key-use/key-use-fixture.ts';
import { incidentsOf, withCauses } from '../../common/alarms/causes.ts';
import { markAlarms } from './mark-alarms.ts';
import { replicaAlarms } from './replica-alarms.ts';

const MARK = { key: 'app/box', version: 1, call: 'encrypt', algorithm: 'A256GCM', why: 'refused' } as const;

let fixture: KeyUseFixture;
beforeEach(async () => {
  fixture = new KeyUseFixture();
  await fixture.create('app/box', 'A256GCM');
});
afterEach(() => fixture.close());

function pages(): string[] {
  const alarms = [...replicaAlarms(fixture), ...markAlarms(fixture.tokens, fixture.pool.marks)];
  return incidentsOf(withCauses(alarms)).map(({ cause, severity }) => `${cause.id} ${severity}`);
}

it('puts an unusable key under its tokens that are down', () => {
  for (const token of fixture.tokens) token.setState('down');
  expect(pages()).toEqual(['token-down critical', 'token-down warning']);
});

it('puts it under the marks of tokens that refuse one operation', () => {
  for (const token of fixture.tokens) fixture.pool.marks.restore(token, MARK);
  expect(pages()).toEqual(['token-marked critical', 'token-marked warning']);
});

it('puts a lost key under its missing replicas', () => {
  for (const binding of fixture.keys.bindings('app/box#1')) fixture.keys.revoke(binding, 'app/box#1', 'gone');
  expect(pages()).toEqual(['replica-missing critical', 'replica-missing warning']);
});

it('leaves it a cause if one of its tokens is frozen, even if that token has a mark too', async () => {
  fixture.pool.marks.restore(fixture.tokens[1], MARK);
  fixture.token.setState('down');
  await fixture.freezes.put({ kind: 'token', subject: 'two', reason: 'r', by: 'b', since: 's' });
  expect(pages()).toEqual(['key-unusable critical', 'token-down warning', 'token-marked warning']);
});
