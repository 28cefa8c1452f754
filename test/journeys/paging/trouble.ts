/** What a trouble of the paging journey is, and how to build one. */

import type { Member } from '../years/member.ts';
import type { Deployment } from './deployment.ts';
import type { Pager } from './pager.ts';

export type Repair = () => unknown;

export interface Trouble {
  /** An alert that may rightly page before the trouble's own. */
  readonly forewarning?: string;
  /** Causes the trouble, and returns its repair. */
  readonly cause: (deployment: Deployment, pager: Pager) => Repair | Promise<Repair>;
  /** For each notification, its first alert: an alarm's ID, or the name of a rule. Empty if nobody is needed. */
  readonly pages: readonly string[];
  /** Set if `status` stays healthy despite the notifications, and no request of the load fails. */
  readonly isHarmless?: true;
  /** What `status` must say first, if that is not the alarm that pages. */
  readonly status?: RegExp;
  /** The member whose `status` shows it. By default, that of the first alert. */
  readonly seenAt?: 'east' | 'west';
}

/** Replaces a file on a member's host, and returns the repair. */
export function replace({ site }: Member, file: string, content: string): Repair {
  const before = site.read(file);
  site.write(file, content);
  return () => site.write(file, before);
}

export function together(...troubles: readonly Trouble[]): Trouble {
  return {
    pages: troubles.flatMap(({ pages }) => pages),
    async cause(deployment, pager) {
      const repairs = await Promise.all(troubles.map(({ cause }) => cause(deployment, pager)));
      return () => Promise.all(repairs.map((repair) => repair()));
    },
  };
}
