/** The options of `workload add` that set a rule's quorum, windows and limits. The policy's loader checks their values. */

import { InvalidArgumentError } from 'commander';

interface Seats {
  readonly approvals: number;
  readonly of: string;
}

export type Window = Readonly<Record<'days' | 'from' | 'to' | 'zone', string>>;

export interface Limit {
  readonly max: number;
  readonly per: string;
  readonly zone?: string;
}

function fieldsOf(pattern: RegExp, text: string, expected: string): string[] {
  const match = pattern.exec(text.trim());
  if (match === null) throw new InvalidArgumentError(`Give ${expected}.`);
  return match.slice(1);
}

function seatsIn(text: string): Seats {
  const expected = 'GROUP=N for each group, such as treasury=2 or security=1,engineering=1';
  const [of = '', count] = fieldsOf(/^([\w.-]+)=(\d+)$/, text, expected);
  return { approvals: Number(count), of };
}

function addSeats(text: string, earlier: Seats[] = []): Seats[] {
  const all = [...earlier, ...text.split(',').map(seatsIn)];
  if (new Set(all.map(({ of }) => of)).size < all.length) {
    throw new InvalidArgumentError('Name each group once.');
  }
  return all;
}

function windowIn(text: string): Window {
  const expected = "days, hours and a zone in quotes, such as 'mon-fri 08:00-18:00 Europe/Berlin'";
  const [days = '', from = '', to = '', zone = ''] = fieldsOf(
    /^(\S+) +([\d:]+)-([\d:]+) +(\S+)$/,
    text,
    expected,
  );
  return { days, from, to, zone };
}

function limitIn(text: string): Limit {
  const expected = "MAX/PERIOD, such as 100/1h or '10000/month Europe/Berlin'";
  const [max, per = '', zone] = fieldsOf(/^(\d+)\/(\w+)(?: +(\S+))?$/, text, expected);
  return { max: Number(max), per, ...(zone && { zone }) };
}

export const TERM_OPTIONS = {
  '--quorum <group=n>': {
    help: 'require N approvals from a group for each use; with several, such as security=1,engineering=1, from all of them (repeatable)',
    parse: addSeats,
  },
  '--within <duration>':
    'with --quorum: the time from a request until it must be approved and used (default: 1h)',
  '--window <hours>': {
    help: "allow use only at these times, such as 'mon-fri 08:00-18:00 Europe/Berlin' (repeatable)",
    parse: (text: string, earlier: Window[] = []): Window[] => [...earlier, windowIn(text)],
  },
  '--limit <max/period>': {
    help: "allow at most this many uses of the key, such as 100/1h or '10000/month Europe/Berlin'; a calendar period defaults to the window's zone (repeatable)",
    parse: (text: string, earlier: Limit[] = []): Limit[] => [...earlier, limitIn(text)],
  },
} as const;
