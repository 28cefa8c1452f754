import { expect, it } from 'vitest';
import { LastingShortage } from './lasting-shortage.ts';

const SHORT = { of: 'files', limit: 10 };

/** In a pattern, `x` is a sample with the shortage and `.` one without. */
function watched() {
  const changes: string[] = [];
  const lasting = new LastingShortage((shortage) => changes.push(shortage ? 'begins' : 'ends'));
  const feed = (pattern: string) => {
    for (const mark of pattern) lasting.sample(mark === 'x' ? SHORT : undefined);
  };
  return { changes, lasting, feed };
}

it('ignores bursts, and begins when most samples show the shortage', () => {
  const { changes, feed } = watched();
  feed('xxxx....'.repeat(20));
  expect(changes).toEqual([]);
  feed('xx.'.repeat(5));
  expect(changes).toEqual(['begins']);
});

it('stays through pauses, and ends after 30 samples with room', () => {
  const { changes, feed } = watched();
  feed('xxxxx');
  feed(`${'.'.repeat(20)}${'x'.repeat(20)}`.repeat(5));
  feed('.'.repeat(29));
  expect(changes).toEqual(['begins']);
  feed('.');
  expect(changes).toEqual(['begins', 'ends']);
});

it('ends at once only if its own limit has risen', () => {
  const { lasting, feed } = watched();
  feed('xxxxx');
  lasting.noteLimit('files', 10);
  lasting.noteLimit('other', 11);
  expect(lasting.current).toEqual(SHORT);
  lasting.noteLimit('files', 11);
  expect(lasting.current).toBeUndefined();
});
