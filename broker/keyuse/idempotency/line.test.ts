import fc from 'fast-check';
import { expect, test } from 'vitest';
import { Line, type Place } from './line.ts';

test('has the order of a Map, whoever joins and leaves, also while it is walked', () => {
  fc.assert(
    fc.property(fc.array(fc.nat(7)), (values) => {
      const line = new Line<number>();
      const places = new Map<number, Place<number>>();
      for (const value of values) {
        const place = places.get(value);
        if (place === undefined) places.set(value, line.join(value));
        else {
          line.leave(place);
          places.delete(value);
        }
        expect([line.size, ...line]).toEqual([places.size, ...places.keys()]);
      }
      for (const value of line) line.leave(places.get(value)!);
      expect([line.size, ...line]).toEqual([0]);
    }),
  );
});
