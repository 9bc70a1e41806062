/** The table against which the everyday commands are typed. It lacks the options of a server. */
import type { Values as ValuesOf } from '../../../base/config/option.ts';
import { balancerOptions } from '../../../clients/balancer/options.ts';
import { type CallOf, commandDefiner } from '../../../clients/terminal/command.ts';
import { commonOptions } from '../../../clients/terminal/options.ts';
import { accessOptions } from './access.ts';
import { machineLearningOptions } from './machine-learning.ts';
import { siteCommandOptions } from './sites.ts';
import { storageOptions } from './storage.ts';

export const everydayTable = {
  ...commonOptions,
  ...accessOptions,
  ...storageOptions,
  ...balancerOptions,
  ...siteCommandOptions,
  ...machineLearningOptions,
};

type Table = typeof everydayTable;
export type OptionName = keyof Table;
export type Values<Name extends OptionName> = ValuesOf<Table, Name>;
export type Call<Name extends OptionName> = CallOf<Table, Name>;

export const defineCommand = commandDefiner<Table>();
