import { expect, it } from 'vitest';
import { rotationSchedule } from '../../../keys/rotation/automatic-rotation.ts';
import { scheduleText } from './rotation-schedule.ts';

const everyMs = 30 * 86_400_000;

const until = (date: string) => ({ text: date, opensAgain: (from: number) => from < Date.parse(date) });

function shown(rotation: object, restored?: string, current?: object): string {
  const sources = {
    catalog: { find: () => ({ createdAt: '2027-01-01T00:00:00.000Z' }) },
    clock: { now: () => Date.parse('2027-01-02') },
    terms: () => ({ id: 'monthly', rotation }),
    restoredAt: restored === undefined ? undefined : Date.parse(restored),
  };
  return scheduleText('orders/jwt', rotationSchedule('orders/jwt', current as never, sources as never));
}

it.each([
  [{}, /^rotation: not scheduled\n$/],
  [{ afterUses: 9 }, /^rotation: +after 9 uses \(policy entry monthly\)\n$/],
  [{ everyMs, afterUses: 9 }, /every 30d, or after 9 uses .*\nnext rotation: 2027-01-31T/],
  [
    { everyMs, windows: { text: 'Mondays', opensAgain: () => true } },
    /Mondays\n.*first window from 2027-01-31T/,
  ],
  [{ everyMs, windows: until('2027-01-20') }, /next rotation: +never, because/],
  [{ afterUses: 9, windows: until('2027-01-01') }, /next rotation: +never, because/],
  [{ everyMs, windows: until('2027-02-01') }, /first window from 2027-01-31T/],
])('shows the rotation schedule %j', (rotation, text) => {
  expect(shown(rotation)).toMatch(text);
});

it('dates the next rotation no earlier than a week after a restore', () => {
  expect(shown({ everyMs }, '2027-01-30')).toContain('2027-02-06T');
  expect(shown({ everyMs }, '2027-01-02')).toContain('2027-01-31T');
});

it('says that the next rotation waits for the current one', () => {
  expect(shown({ everyMs }, undefined, { step: 'activate', keepMs: 1 })).toContain(
    'once the current one ends',
  );
});
