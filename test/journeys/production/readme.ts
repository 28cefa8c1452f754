/** Reads the README's `workload add` and its rule, for a host that follows them. */

import { readFileSync } from 'node:fs';
import { parse } from 'yaml';
import { blocksOf, commandsOf } from '../../fakes/commands/guide.ts';
import { type Site, spiffeId } from '../harness/site.ts';

const README = readFileSync(new URL('../../../README.md', import.meta.url), 'utf8');

export const [WORKLOAD_ADD] = /^lastmile workload add orders .*/m.exec(README);

export const [README_RULE] = parse(blocksOf(README).find(({ language }) => language === 'yaml').text);

const SET_UP = commandsOf(blocksOf(README).find(({ text }) => text.includes('init --production')).text);

/** The set-up's last commands, which enrol the rule's approvers and write the rule. */
export const RULE_COMMANDS = SET_UP.slice(SET_UP.findIndex((line) => line.startsWith('lastmile client add')));

/** Adds the README's rule for the workload `orders`, with one approver in each of its two teams. */
export async function addReadmeRule(site: Site): Promise<void> {
  const groups = { security: ['sam'], engineering: ['eve'] };
  const approvers = [];
  for (const id of Object.values(groups).flat()) {
    await site.run(`lastmile client add ${id} --spiffe-id ${spiffeId(`human/${id}`)}`);
    const publicKey = await site.run(`ssh-keygen -q -t ed25519 -N '' -f ${id}.key; cat ${id}.key.pub`);
    approvers.push({
      id,
      spiffeId: spiffeId(`human/${id}`),
      keys: [{ method: 'sshsig', publicKey: publicKey.trim() }],
    });
  }
  site.editPolicy((policy) => {
    Object.assign(policy, { groups, approvers });
    policy.rules.push({
      ...README_RULE,
      id: 'release-signing',
      workloads: [spiffeId('workload/orders')],
      keys: ['orders/jwt'],
    });
  });
}
