import { describe, expect, test } from 'vitest';
import { hasTool } from '../../../test/support/tools.ts';
import { newAuthority, newKey, nodeCertificate } from '../init/certificates.ts';
import type { NodeFiles } from '../init/generate.ts';
import { planTransition } from './stages.ts';
import type { SurveyedNode } from './survey.ts';

function transitionOf(installed: readonly NodeFiles[], files: NodeFiles) {
  const nodes = installed.map(
    (each) => ({ files, installed: { files: each, isRunning: true } }) as SurveyedNode,
  );
  const { stages, hasNewIssuer } = planTransition(nodes);
  return { hasNewIssuer, staged: stages.map(({ filesOf }) => filesOf(nodes[0]!)!) };
}

test.each([
  [['a', 'a'], 'b', ['a b', 'b']],
  [['a b', 'a'], 'b', ['a b', 'b']],
  [['b', 'a b'], 'b', ['b']],
  [['b', 'a b'], 'a', ['b a', 'a']],
  [['a b', 'a'], 'c', ['a c', 'c']],
  [['a', 'a'], 'b a', ['b a']],
])('nodes with the secrets %j reach "%s" through %j', (installed, wanted, expected) => {
  const filesWith = (secret: string): NodeFiles => ({ 'cluster-secret': secret });
  const { staged } = transitionOf(installed.map(filesWith), filesWith(wanted));
  expect(staged.map((files) => files['cluster-secret']!.trim())).toEqual(expected);
});

describe.runIf(hasTool('openssl'))('a CA', () => {
  const filesFrom = (ca = newAuthority('the same name')) => ({
    'cluster-secret': 'a',
    'ca.crt': ca.cert,
    'node.crt': nodeCertificate(ca, newKey(), 'n1', ['localhost']),
  });

  test('is trusted by all nodes before it is used, and until it is no longer used', () => {
    const [old, next] = [filesFrom(), filesFrom()];
    const both = { 'ca.crt': next['ca.crt'] + old['ca.crt'] };
    expect(transitionOf([old], next)).toEqual({
      hasNewIssuer: true,
      staged: [{ ...old, ...both }, { ...next, ...both }, next],
    });
  });

  test('renews certificates in one stage, without a question', () => {
    const ca = newAuthority('CA');
    const next = filesFrom(ca);
    expect(transitionOf([filesFrom(ca)], next)).toEqual({ hasNewIssuer: false, staged: [next] });
  });
});
