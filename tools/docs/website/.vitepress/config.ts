import { config } from '../config.ts';

export default config;
