import { expect, it } from 'vitest';
import { KNOWN_ANSWER_MS, KnownAnswers } from './known-answers.ts';

function schedule() {
  const tested: string[] = [];
  const token = {};
  const marks = {
    doubts: { used: () => undefined },
    isNeeded: (_token, { version }) => version.id !== 'destroyed',
    testNow: async (_binding, { version }) => void tested.push(version.id),
  };
  const answers = new KnownAnswers({ marks, fitness: { bindingOn: () => ({ token }) } }, undefined);
  const use = (id: string, now: number, isUnconfirmed = false) => {
    const version = { id, purpose: 'encrypt', algorithms: ['A256GCM'] };
    answers.used(token, { version, call: 'encrypt', algorithm: 'A256GCM' }, now, isUnconfirmed);
  };
  return { tested, use };
}

it('tests one key a second, and first the one whose answer no peer confirmed', () => {
  const { tested, use } = schedule();
  use('destroyed', 0, true);
  use('busy', 0);
  use('rare', 1);
  use('unconfirmed', 2, true);
  for (let ms = 0; ms < 6000; ms += 100) use('busy', KNOWN_ANSWER_MS + 10 + ms);
  expect(tested).toEqual(['unconfirmed', 'busy', 'rare']);
});

it('does not test a key again that has not been used since its test', () => {
  const { tested, use } = schedule();
  use('once', 0);
  for (let second = 0; second < 50; second++) use('busy', 1 + second * 1000);
  expect(tested).toEqual(['once', 'busy', 'busy', 'busy']);
});

it('lets no number of unconfirmed keys starve another', () => {
  const { tested, use } = schedule();
  use('confirmed', 0);
  for (let second = 1; second < 25; second++) {
    for (let key = 0; key < 100; key++) use(`key-${key}`, second === 1 ? 0.5 : second * 1000 + 1, true);
  }
  expect(tested.indexOf('confirmed')).toBe(3);
});
