/** Restricts a control client to methods that change nothing, whatever the user's role allows. */

import type { ReadClient } from './views/view.ts';

const READS = /^(Get[A-Z]\w*|List[A-Z]\w*|Query|Count|CountUses|ReadTile|ExplainPolicy)$/;

export function readOnly(client: ReadClient): ReadClient {
  const refuse = (name: string): Promise<never> =>
    Promise.reject(new Error(`the console is read-only and cannot call ${name}`));
  return {
    admin: (name, ...rest) => (READS.test(name) ? client.admin(name, ...rest) : refuse(name)),
    audit: (name, ...rest) => (READS.test(name) ? client.audit(name, ...rest) : refuse(name)),
    approvals: (name, ...rest) => (name === 'List' ? client.approvals(name, ...rest) : refuse(name)),
  };
}
