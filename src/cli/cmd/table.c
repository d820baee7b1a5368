/* The table of verbs. The help, the completion's words and the manual's are checked against it. */
#include <stddef.h>

#include "cli/cmd/table.h"

const struct verb verb_table[] = {
    {"register", "[--keep] [OPTIONS] SERVICE ADDRESS PORT", "register an instance, or replace it",
     "ADDRESS is an IPv4 or IPv6 address, or both as v4,v6. Registering the same again renews the lease. With --keep "
     "it\n"
     "stays, renews the lease until SIGTERM or SIGINT, registers again where that is needed, and deregisters at the "
     "end.\n",
     register_options, verb_register},
    {"renew", "SERVICE ID", "renew the lease of an instance", NULL, NULL, verb_renew},
    {"deregister", "[--hold DURATION] SERVICE ID", "remove an instance", NULL, deregister_options, verb_deregister},
    {"drain", "[--off] [--wait] SERVICE ID", "take an instance out of the answers, though it stays registered",
     "Prints the seconds after which no client can still have it in an answer that it may keep.\n", drain_options,
     verb_drain},
    {"report", "SERVICE ID passing|warning|critical [NOTE]", "report the health of an instance, for its ttl check",
     NULL, NULL, verb_report},
    {"pick", "[--tag TAG] [--port NAME] SERVICE", "print the address and port of one healthy instance, balanced",
     "Prints address:port, or [v6]:port, and nothing else.\n", pick_options, verb_pick},
    {"ls", "[SERVICE]", "list the services, or the instances of one with their state and checks", NULL, NULL, verb_ls},
    {"watch", "[--from REVISION] [SERVICE]", "print what is there, then every change as it happens",
     "A lost connection is made again, and goes on where it was.\n", watch_options, verb_watch},
    {"events", "[--count N] [--follow] [SERVICE]", "print what has failed and what is well again, the newest last",
     "Also what is wrong with the registry itself. With --follow it goes on, and a lost connection is made again.\n",
     events_options, verb_events},
    {"silence", "[[--note TEXT] SERVICE DURATION]", "tell nobody of a service for a while, or list what is silent",
     "SERVICE may be a pattern, such as 'db-*', or '*'. What still fails when the time is over is told then. 0 ends it "
     "at once.\n",
     silence_options, verb_silence},
    {"run", "--service SERVICE --port PORT [OPTIONS] -- COMMAND...",
     "run a program and keep it registered while it lives",
     "Starts the program, waits until its port accepts connections, registers it, renews the lease while it lives and\n"
     "deregisters it when it has ended. SIGTERM and SIGINT drain it first, wait until no answer can name it, and are "
     "then\n"
     "passed on; a second one is passed on at once. SIGHUP, SIGQUIT, SIGUSR1 and SIGUSR2 are passed on as they come.\n"
     "The exit status is the program's, or 128 + n if signal n ended it.\n",
     run_options, verb_run},
    {"export", "[--format FORMAT] [OPTIONS] [SERVICE...] [-- COMMAND...]",
     "write who is registered as a file, for `import` or for another tool",
     "Formats: services, what `import` and rollcalld read, with every instance; and with the served ones hosts, zone,\n"
     "prometheus (file_sd), haproxy and nginx. Without --output it goes to standard output. The file is replaced as a "
     "whole,\n"
     "and only if its text is another one; then COMMAND is run. With --watch it is kept current until SIGTERM or "
     "SIGINT.\n"
     "Exit status 4: fewer served instances than --min-instances, the file was left alone.\n",
     export_options, verb_export},
    {"import", "[--dry-run] [--ttl DURATION] FILE", "register the instances of a service file, as `export` writes it",
     "FILE is JSON in the form of Consul's service definitions; - is standard input. Nothing is registered unless all "
     "of it\n"
     "is right. Instances for which it has a lease go when that is over unless somebody renews them; those without one "
     "are\n"
     "permanent, as all are with --ttl 0. Registering what is there already renews it.\n",
     import_options, verb_import},
    {"backup", "FILE", "write everything that is registered into a file, for `restore`",
     "The file is that of `export`, with a note of which registry it is of; - is standard output. It is replaced as a "
     "whole,\n"
     "and stays as it is when nobody is registered (exit status 4).\n",
     NULL, verb_backup},
    {"restore", "[--dry-run] [--deregistered] FILE", "register what a backup has and the registry has lost",
     "What is registered already stays as it is. If the registry is still the one that was backed up, what is missing "
     "was\n"
     "deregistered, or its lease ended: that is said, and done only with --deregistered.\n",
     restore_options, verb_restore},
    {"status", "[SECTION]", "print the server's figures", NULL, NULL, verb_status},
    {"notify", "[test NAME]", "list who is told of failures, or send one of them a sample",
     "NAME is that of a section [notify NAME] of the server. The sample goes at once, whatever the hour. If it does "
     "not arrive,\n"
     "all that was said on the way is printed, without passwords, and the exit status is 1.\n",
     NULL, verb_notify},
    {"doctor", "[OPTIONS] [NAME]", "say why programs on this host do not find a service by name, and what mends it",
     "Goes the way of a lookup: the server, /etc/nsswitch.conf, /etc/resolv.conf, the resolvers that these name, and "
     "at\n"
     "last the lookup itself, of NAME or of a service that is there. Changes nothing. Exit status 1: something is "
     "wrong.\n",
     doctor_options, verb_doctor},
    {NULL, NULL, NULL, NULL, NULL, NULL},
};
