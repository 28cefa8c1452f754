/** The Overview: activity in the period, and the current findings, tokens and rotations. */

import { activity } from '../../document/activity.ts';
import type { Document } from '../../document/document.ts';
import type { ViewRequest } from '../view.ts';

export async function overview({ log, period }: ViewRequest): Promise<Document> {
  const { timeline, gaps } = await activity(log, {}, period);
  return { title: 'Overview', gaps, sections: [{ title: 'Uses and denials', blocks: [timeline] }] };
}
