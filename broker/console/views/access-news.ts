/** Tells the Overview about the period's most dangerous changes of access. */

import type { Rank } from '../../../policy/diff/gain-ranks.ts';
import { logsOf } from '../../audit/query/multi-log.ts';
import { notice } from '../../evidence/document/builders.ts';
import type { Block, Inline } from '../../evidence/document/document.ts';
import { formatCount } from '../../evidence/document/format.ts';
import { messageText } from '../../evidence/document/message.ts';
import { accessChanges } from '../../evidence/reports/access-history/access-changes.ts';
import { storedPolicy } from '../../evidence/reports/stored-policy.ts';
import type { ViewRequest } from './view.ts';

const MAX_SENTENCES = 2;
const CHANGES: Inline = { text: 'Changes of access', href: '/access' };

export async function accessNews({ client, log, period }: ViewRequest): Promise<Block[]> {
  const { changes, gaps } = await accessChanges(logsOf(log), period, (hash) =>
    storedPolicy([{ client }], hash),
  );
  const risks = changes.flatMap((change) => change.risks);
  const news = (title: string, ...wanted: readonly Rank[]): Block[] => {
    const texts = [...new Set(risks.filter(({ rank }) => wanted.includes(rank)).map(({ text }) => text))];
    if (texts.length === 0) return [];
    const rest = texts.length - MAX_SENTENCES;
    const more = rest > 0 ? `; and ${formatCount(rest)} more` : '';
    const first = messageText(texts.slice(0, MAX_SENTENCES).join('; '));
    return [notice('warning', [`${title}: `, first, `${more}. `, CHANGES])];
  };
  const unread = notice('warning', ['Some changes of the policy could not be read in full. ', CHANGES]);
  return [
    ...news(
      'A safeguard was weakened in this period',
      'weaker governance',
      'easier destruction',
      'weaker control',
    ),
    ...news('New administrator in this period', 'new administrator'),
    ...news(
      'New power over the policy or to destroy keys in this period',
      'power over the policy',
      'power to destroy keys',
    ),
    ...(gaps.length > 0 ? [unread] : []),
  ];
}
