import { seededRandom } from '../../base/random.ts';
import { MemoryKv } from '../kv/memory/memory-kv.ts';
import { quotaConformance, quotaSettingTests } from './quotas.conformance.ts';

const open = async () => new MemoryKv({ random: seededRandom(1) });

quotaConformance('memory', open);
quotaSettingTests(open);
