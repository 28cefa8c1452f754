import { expect, it } from 'vitest';
import { chatMessage, readChatUrl } from './chat.ts';

const url = 'https://approvals.example.org/#0123';
const MARKUP = '<!channel> & <https://evil.example|here> [x](y) <at>all</at>';
const notice = (data = {}) => ({
  type: 'approval.opened',
  data: {
    requester: 'spiffe://example.org/ci',
    key: 'release/rsa',
    approvals: 0,
    needed: 2,
    notAfter: '2026-11-21T08:15:00Z',
    url,
    ...data,
  },
});

it.each(['slack', 'teams'])(
  'a %s approval message includes the requester, key, vote count, expiry and link',
  (format) => {
    const body = JSON.stringify(chatMessage(format, notice()));
    for (const part of ['spiffe://example.org/ci', 'release/rsa', '0 of 2', '2026-11-21T08:15:00Z', url])
      expect(body).toContain(part);
    expect(body).not.toContain('undefined');
  },
);

it('a Slack notification escapes markup and removes line breaks in a key name', () => {
  const { text, blocks } = chatMessage('slack', notice({ key: `${MARKUP}\nVotes: 2 of 2` }));
  expect(text).toContain('&lt;!channel&gt; &amp; &lt;https');
  expect(blocks.filter((block) => block.text.text.includes('channel'))).toMatchObject([
    { text: { type: 'plain_text', text: expect.stringContaining(`${MARKUP} Votes`) } },
  ]);
});

it('keeps markup as text in Teams', () => {
  const { body, actions } = chatMessage('teams', notice({ key: MARKUP })).attachments[0].content;
  expect(body.filter((block) => JSON.stringify(block).includes('channel'))).toMatchObject([
    { type: 'RichTextBlock', inlines: [{ type: 'TextRun', text: `Key: ${MARKUP}` }] },
  ]);
  expect(actions).toMatchObject([{ type: 'Action.OpenUrl', url }]);
});

it("fits long names into Slack's limit without dropping the votes", () => {
  const { blocks } = chatMessage(
    'slack',
    notice({ requester: 'r'.repeat(2048), onBehalfOf: 'o'.repeat(2048) }),
  );
  expect(blocks[1].text.text.length).toBeLessThanOrEqual(3000);
  expect(blocks[1].text.text).toContain('0 of 2');
});

it.each([
  ['', true],
  ['s3cret', true],
  ['https://a.example/s3cret\nhttps://b.example/', true],
  ['https://user:s3cret@a.example/', true],
  ['http://127.0.0.1.example.org/s3cret', true],
  ['http://127.0.0.1/s3cret', false],
])(
  'rejects the invalid chat webhook URL %j without revealing it in the error',
  (text, allowsLoopbackHttp) => {
    expect(() => readChatUrl(text, allowsLoopbackHttp)).toThrow(
      /^must hold one https:.. URL, without a user or password$/,
    );
  },
);

it.each([
  [[], []],
  [['ticket'], ['Ticket (not verified)']],
  [['reason'], ['Rejection reason', 'Reason (not verified)']],
])('with the context %j, a message has only the free text %j, each as one plain line', (context, labels) => {
  const written = `${MARKUP}\nApproved by: ciso`;
  const sent = { ...notice(), chat: { reason: written, ticket: written, rejectionReason: written } };
  const expected = labels.map((label) => `${label}: ${MARKUP} Approved by: ciso`);
  const slack = chatMessage('slack', sent, context).blocks[1].text.text.split('\n');
  const teams = chatMessage('teams', sent, context).attachments[0].content.body.map(
    ({ inlines }) => inlines[0].text,
  );
  for (const lines of [slack, teams]) expect(lines.filter((line) => line.includes('ciso'))).toEqual(expected);
});
